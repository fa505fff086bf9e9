package main

import (
	"context"
	"errors"
	"math"
	"math/rand"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredislib "github.com/redis/go-redis/v9"
)

func lease() time.Duration {
	return time.Duration(Hello.Params["ttl_ms"].(float64)) * time.Millisecond
}

// The lease is the mutex's expiry. Redlock has no fencing token.
type client struct {
	locks *redsync.Redsync
	mutex *redsync.Mutex
}

// retryDelay is random like the default, which breaks ties, but scales with the lease.
func retryDelay(int) time.Duration {
	return 50*time.Millisecond + time.Duration(rand.Int63n(int64(lease()/20)))
}

func (c *client) acquire(ctx context.Context, op Op) error {
	c.mutex = c.locks.NewMutex(op.Key, redsync.WithExpiry(lease()), redsync.WithTries(math.MaxInt), redsync.WithRetryDelayFunc(retryDelay))
	if op.WaitLimit() == 0 {
		return c.mutex.TryLockContext(ctx)
	}
	wait, cancel := context.WithTimeout(ctx, op.WaitLimit())
	defer cancel()
	return c.mutex.LockContext(wait)
}

func (c *client) Do(op Op) (any, error) {
	ctx, cancel := op.Context()
	defer cancel()
	if op.F == "acquire" {
		return nil, classify(c.acquire(ctx, op), "held")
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
			options := goredislib.Options{Addr: address, DialTimeout: lease() / 4, ReadTimeout: lease() / 4}
			if Hello.Workload != "conversation" {
				// Every call waits for all servers, so retries on one that is down would outlast a short operation.
				options = goredislib.Options{Addr: address, MaxRetries: -1, ContextTimeoutEnabled: true}
			}
			pools = append(pools, goredis.NewPool(goredislib.NewClient(&options)))
		}
		return &client{locks: redsync.New(pools...)}
	}, AcquireWaits)
}
