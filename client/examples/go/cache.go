// Writes, reads and deletes a key over gRPC. The argument is the address of a node, or a DNS name for all nodes with a port.
// With --repeat after it, the program goes on, and shows what the failure of a node costs.
package main

// Give each further file of the API its own package, because some have messages of the same name.
//go:generate go build -o bin/ tool
//go:generate -command compile protoc --proto_path=../../../proto/schema shoal/kv/v1/kv.proto
//go:generate compile --plugin=bin/protoc-gen-go --go_out=module=example,Mshoal/kv/v1/kv.proto=example/kv:.
//go:generate compile --plugin=bin/protoc-gen-go-grpc --go-grpc_out=module=example,Mshoal/kv/v1/kv.proto=example/kv:.

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"example/kv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/health" // Without it, healthCheckConfig does nothing.
	"google.golang.org/grpc/keepalive"
)

// Every node serves every key, unless it is cut off from the others. Reads that meet a dying node are sent to another; a
// write that may have happened is not written again behind its caller's back.
const serviceConfig = `{
	"loadBalancingConfig": [{"round_robin": {}}],
	"healthCheckConfig": {"serviceName": "quorum"},
	"methodConfig": [{
		"name": [{"service": "shoal.kv.v1.Kv", "method": "Get"}],
		"retryPolicy": {
			"maxAttempts": 3, "initialBackoff": "0.02s", "maxBackoff": "0.2s", "backoffMultiplier": 2,
			"retryableStatusCodes": ["UNAVAILABLE"]
		}
	}]
}`

func main() {
	target := "127.0.0.1:7381"
	if len(os.Args) > 1 {
		target = os.Args[1]
	}
	channel, err := grpc.NewClient(target,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(serviceConfig),
		// Pings find a node that is frozen or out of reach. The library allows no shorter time between them.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 2 * time.Second}),
		// The largest answer of a node. The default is 4 MiB.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(12<<20)))
	if err != nil {
		log.Fatal(err)
	}
	defer channel.Close()
	cache := kv.NewKvClient(channel)
	for len(os.Args) > 2 && os.Args[2] == "--repeat" {
		if err := greet(cache, 2*time.Second); err != nil {
			fmt.Println("failed:", err)
		}
		time.Sleep(200 * time.Millisecond)
	}
	if err := greet(cache, 30*time.Second); err != nil {
		log.Fatal(err)
	}
}

func greet(cache kv.KvClient, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	key, level := []byte("greeting:go"), kv.Consistency_CONSISTENCY_QUORUM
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
