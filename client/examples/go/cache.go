// Writes, reads and deletes a key over gRPC. The argument is the address of a node, or a DNS name for all nodes with a port.
package main

// Give each further file of the API its own package, because some have messages of the same name.
//go:generate go build -o bin/ tool
//go:generate -command compile protoc --proto_path=../../../proto/proto kv.proto
//go:generate compile --plugin=bin/protoc-gen-go --go_out=module=example,Mkv.proto=example/kv:.
//go:generate compile --plugin=bin/protoc-gen-go-grpc --go-grpc_out=module=example,Mkv.proto=example/kv:.

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"example/kv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func main() {
	target := "127.0.0.1:7381"
	if len(os.Args) > 1 {
		target = os.Args[1]
	}
	channel, err := grpc.NewClient(target,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		// Every node serves every key.
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		// The largest answer of a node. The default is 4 MiB.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(12<<20)))
	if err != nil {
		log.Fatal(err)
	}
	defer channel.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := greet(ctx, kv.NewKvClient(channel)); err != nil {
		log.Fatal(err)
	}
}

func greet(ctx context.Context, cache kv.KvClient) error {
	key, level := []byte("greeting"), kv.Consistency_CONSISTENCY_QUORUM
	if _, err := cache.Set(ctx, &kv.SetRequest{Key: key, Value: []byte("hello"), TtlMs: 60_000, Consistency: level}); err != nil {
		return err
	}

	get := &kv.GetRequest{Key: key, Consistency: level}
	answer, err := cache.Get(ctx, get)
	if err != nil {
		return err
	}
	fmt.Println(string(answer.Value), "at", answer.Outcome.Reached)

	if _, err := cache.Delete(ctx, &kv.DeleteRequest{Key: key, Consistency: level}); err != nil {
		return err
	}
	if answer, err = cache.Get(ctx, get); err != nil {
		return err
	}
	// A miss has no value, which differs from an empty one.
	fmt.Println("found after the deletion:", answer.Value != nil)
	return nil
}
