package main

import (
	"context"
	"errors"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

func lease() time.Duration {
	return time.Duration(Hello.Params["ttl_ms"].(float64)) * time.Millisecond
}

// The signal of a loss is the lock's context.
type client struct {
	address string
	locker  rueidislock.Locker
	hold    context.Context
	unlock  func()
}

func (c *client) acquire(op Op) (err error) {
	if c.locker == nil {
		c.locker, err = rueidislock.NewLocker(rueidislock.LockerOption{
			ClientOption:   rueidis.ClientOption{InitAddress: []string{c.address}},
			KeyMajority:    1,
			NoLoopTracking: true,
			KeyValidity:    lease(),
			TryNextAfter:   lease() / 8, // a busy host exceeds the default of 20 ms without any fault
		})
		if err != nil {
			return Fail("unavailable: " + err.Error())
		}
	}
	// A deadline on the context would also end the hold.
	ctx, cancel := context.WithCancel(context.Background())
	lock, inTime := c.locker.TryWithContext, func() bool { return true }
	if op.WaitLimit() > 0 {
		lock, inTime = c.locker.WithContext, time.AfterFunc(op.WaitLimit(), cancel).Stop
	}
	hold, unlock, err := lock(ctx, op.Key)
	if !inTime() || errors.Is(err, rueidislock.ErrNotLocked) {
		err = Fail("held")
	}
	if err != nil {
		cancel()
		return err
	}
	c.hold, c.unlock = hold, func() { unlock(); cancel() }
	context.AfterFunc(hold, op.Lost)
	return nil
}

func (c *client) Do(op Op) (any, error) {
	held := c.hold != nil && c.hold.Err() == nil
	// An acquire also ends an earlier hold that the workload did not release.
	if c.hold != nil {
		c.unlock() // it reports no error
		c.hold = nil
	}
	if op.F == "acquire" {
		return nil, c.acquire(op)
	} else if !held {
		return nil, Fail("not-held")
	}
	return nil, nil
}

func main() {
	Serve([]string{"acquire", "release"}, func(nodes map[string]string) Client {
		return &client{address: nodes["n1"]}
	}, AcquireWaits, SignalsLoss)
}
