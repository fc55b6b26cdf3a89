// reader KIND ADDRESSES: a reader with go-redis, as routing/readers.py describes it.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/redis/go-redis/v9"
)

func read(ctx context.Context, client *redis.ClusterClient, kind string, keys []string) (string, error) {
	switch kind {
	case "strings":
		return client.Get(ctx, keys[0]).Result()
	case "hashes":
		fields, err := client.HGetAll(ctx, keys[0]).Result()
		return fields["field"], err
	}
	pipeline := client.Pipeline()
	for _, key := range keys {
		pipeline.Get(ctx, key)
	}
	commands, err := pipeline.Exec(ctx)
	var values []string
	for _, command := range commands {
		values = append(values, command.(*redis.StringCmd).Val())
	}
	return strings.Join(values, " "), err
}

func main() {
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: strings.Split(os.Args[2], ",")})
	fmt.Println("connected")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		go func() {
			text, err := read(context.Background(), client, os.Args[1], words[1:])
			if err != nil {
				text = fmt.Sprintf("%q", err)
			}
			fmt.Println(words[0], text)
		}()
	}
}
