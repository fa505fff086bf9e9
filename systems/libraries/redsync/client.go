package main

import (
	"errors"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredislib "github.com/redis/go-redis/v9"
)

// The lease is the mutex's expiry. Redlock has no fencing token.
type client struct {
	locks *redsync.Redsync
	mutex *redsync.Mutex
}

func (c *client) Do(op Op) (any, error) {
	ctx, cancel := op.Context()
	defer cancel()
	if op.F == "acquire" {
		ttl := time.Duration(Hello.Params["ttl_ms"].(float64)) * time.Millisecond
		c.mutex = c.locks.NewMutex(op.Key, redsync.WithExpiry(ttl))
		return nil, classify(c.mutex.TryLockContext(ctx), "held")
	}
	if c.mutex == nil {
		return nil, Fail("not-held")
	}
	call := c.mutex.ExtendContext
	if op.F == "release" {
		call = c.mutex.UnlockContext
	}
	ok, err := call(ctx)
	if ok {
		return nil, nil
	}
	if err == nil {
		return nil, Fail("not-held")
	}
	return nil, classify(err, "not-held")
}

// classify turns an error into a refusal, unless a server's answer is missing.
func classify(err error, refusal Fail) error {
	var unanswered *redsync.RedisError
	if err == nil || errors.As(err, &unanswered) || errors.Is(err, redsync.ErrExtendFailed) {
		return err
	}
	return refusal
}

func main() {
	Serve([]string{"acquire", "renew", "release"}, func(nodes map[string]string) Client {
		var pools []redis.Pool
		for _, address := range nodes {
			options := goredislib.Options{Addr: address, MaxRetries: -1, ContextTimeoutEnabled: true}
			pools = append(pools, goredis.NewPool(goredislib.NewClient(&options)))
		}
		return &client{locks: redsync.New(pools...)}
	})
}
