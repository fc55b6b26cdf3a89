package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

type goRedisApp struct {
	redis.UniversalClient
	counters
}

func newGoRedis(mode string, addresses []string) redis.UniversalClient {
	switch mode {
	case "sentinel":
		return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses, ReadTimeout: 2 * time.Second})
	case "cluster":
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses, ReadTimeout: 2 * time.Second, ClusterStateReloadInterval: time.Second})
	default:
		return redis.NewClient(&redis.Options{Addr: addresses[0]})
	}
}

func connectGoRedis(mode string, addresses []string) (application, error) {
	app := goRedisApp{newGoRedis(mode, addresses), counters{}}
	return application{app.request, map[string]step{"scan": app.scan, "level": app.level}}, nil
}

func (client goRedisApp) request(ctx context.Context, key string) error {
	count, err := client.Incr(ctx, key).Result()
	// A node serves all keys while it rebuilds. If CLUSTER SHARDS calls it loading, go-redis fails its requests without sending them.
	if err != nil && strings.HasSuffix(err.Error(), "is loading") {
		return fmt.Errorf("%w: %w", errWrong, err)
	}
	return client.expectHigher(key, count, err)
}

func (client goRedisApp) scan(ctx context.Context, prefix string) error {
	for n := range keys {
		if err := client.Set(ctx, fmt.Sprint(prefix, ":", n), "value", 0).Err(); err != nil {
			return err
		}
	}
	return await(keys, func() (int, error) {
		found, cursor := 0, client.Scan(ctx, 0, prefix+"*", 1000).Iterator()
		for cursor.Next(ctx) {
			found++
		}
		return found, cursor.Err()
	})
}

func (client goRedisApp) level(ctx context.Context, key string) error {
	if err := client.SetNX(ctx, key, "value", 0).Err(); err != nil {
		return err
	}
	get := redis.NewStringCmd(ctx, "CL", "QUORUM", "GET", key)
	get.SetFirstKeyPos(3)
	err := client.Process(ctx, get)
	return expect("value", get.Val(), err)
}
