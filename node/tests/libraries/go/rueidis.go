package main

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

type rueidisApp struct {
	rueidis.Client
	counters
	option rueidis.ClientOption
}

func connectRueidis(mode string, addresses []string) (application, error) {
	dialer := net.Dialer{Timeout: 2 * time.Second, KeepAlive: time.Second}
	option := rueidis.ClientOption{InitAddress: addresses, Dialer: dialer, ConnWriteTimeout: 2 * time.Second}
	switch mode {
	case "sentinel":
		option.Sentinel = rueidis.SentinelOption{MasterSet: "mymaster", Dialer: dialer, TopologyRefreshInterval: 5 * time.Second}
	case "cluster":
		option.ClusterOption.ShardsRefreshInterval = 2 * time.Second
	}
	client, err := rueidis.NewClient(option)
	app := rueidisApp{client, counters{}, option}
	return application{app.request, map[string]step{"busy-cache": app.busyCache, "lock": app.lock, "level": app.level}}, err
}

// request also shows that no fault leaves a stale value in the client's cache.
func (client rueidisApp) request(ctx context.Context, key string) error {
	count, err := client.Do(ctx, client.B().Incr().Key(key).Build()).AsInt64()
	if err := client.expectHigher(key, count, err); err != nil {
		return err
	}
	return await(true, func() (bool, error) {
		cached, err := client.cached(ctx, key).AsInt64()
		return cached >= count, err
	})
}

func (client rueidisApp) cached(ctx context.Context, key string) rueidis.RedisResult {
	return client.DoCache(ctx, client.B().Get().Key(key).Cache(), time.Hour)
}

// busyCache changes a cached key while the connection always has requests in flight.
func (client rueidisApp) busyCache(ctx context.Context, key string) error {
	for range 32 {
		go func() {
			for ctx.Err() == nil {
				client.Do(ctx, client.B().Incr().Key("{"+key+"}:load").Build())
			}
		}()
	}
	for _, value := range []string{"old", "new"} {
		if err := client.Do(ctx, client.B().Set().Key(key).Value(value).Build()).Error(); err != nil {
			return err
		}
		if err := await(true, func() (bool, error) {
			reply := client.cached(ctx, key)
			found, err := reply.ToString()
			return reply.IsCacheHit() && found == value, err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (client rueidisApp) lock(ctx context.Context, key string) error {
	locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: client.option, KeyMajority: 1, NoLoopTracking: true, TryNextAfter: 2 * time.Second,
	})
	if err != nil {
		return err
	}
	defer locker.Close()
	held, release, err := locker.WithContext(ctx, key)
	if err != nil {
		return err
	}
	defer release()
	_, _, refusal := locker.TryWithContext(ctx, key)
	if err := expect(true, errors.Is(refusal, rueidislock.ErrNotLocked), held.Err()); err != nil {
		return err
	}
	// Only an invalidation wakes the waiter.
	time.AfterFunc(pause, release)
	_, _, err = locker.WithContext(ctx, key)
	return err
}

func (client rueidisApp) level(ctx context.Context, key string) error {
	script := "return redis.call('SET', KEYS[1], 'value')"
	err := client.Do(ctx, client.B().Arbitrary("CL", "ALL", "EVAL", script, "1").Keys(key).Build()).Error()
	if err != nil {
		return err
	}
	value, err := client.Do(ctx, client.B().Arbitrary("CL", "QUORUM", "GET").Keys(key).Build()).ToString()
	return expect("value", value, err)
}
