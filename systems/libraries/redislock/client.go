package main

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

func lease() time.Duration {
	return time.Duration(Hello.Params["ttl_ms"].(float64)) * time.Millisecond
}

// The caller renews the lock, which has no signal and no fencing token.
type client struct {
	locks *redislock.Client
	lock  *redislock.Lock // the methods of a nil lock report that it is not held
}

func (c *client) acquire(ctx context.Context, op Op) (err error) {
	var options redislock.Options
	if op.WaitLimit() > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, op.WaitLimit())
		defer cancel()
		options.RetryStrategy = redislock.LinearBackoff(max(lease()/10, 50*time.Millisecond))
	}
	c.lock, err = c.locks.Obtain(ctx, op.Key, lease(), &options)
	if err != nil && ctx.Err() == context.DeadlineExceeded {
		return Fail("held")
	}
	return classify(err, "held")
}

func (c *client) Do(op Op) (any, error) {
	ctx, cancel := op.Context()
	defer cancel()
	switch op.F {
	case "acquire":
		return nil, c.acquire(ctx, op)
	case "renew":
		return nil, classify(c.lock.Refresh(ctx, lease(), nil), "not-held")
	}
	return nil, classify(c.lock.Release(ctx), "not-held")
}

func classify(err error, refusal Fail) error {
	if errors.Is(err, redislock.ErrNotObtained) || errors.Is(err, redislock.ErrLockNotHeld) {
		return refusal
	}
	return err
}

func main() {
	Serve([]string{"acquire", "renew", "release"}, func(nodes map[string]string) Client {
		options := redis.Options{Addr: nodes["n1"], DialTimeout: lease() / 4, ReadTimeout: lease() / 4}
		return &client{locks: redislock.New(redis.NewClient(&options))}
	}, AcquireWaits)
}
