package main

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

func lease() time.Duration {
	return time.Duration(Hello.Params["ttl_ms"].(float64)) * time.Millisecond
}

// The Lock has no signal of its own, so every change of the connection's state counts as a loss.
type client struct {
	servers []string
	conn    *zk.Conn
	grant   *atomic.Pointer[Op] // the last acquire that succeeded on conn
	lock    *zk.Lock
}

func (c *client) connect() (err error) {
	grant := new(atomic.Pointer[Op])
	c.grant = grant
	c.conn, _, err = zk.Connect(c.servers, lease(), zk.WithLogInfo(false), zk.WithEventCallback(func(event zk.Event) {
		if op := grant.Load(); op != nil && event.Type == zk.EventSession {
			op.Lost()
		}
	}))
	return err
}

func (c *client) acquire(op Op) error {
	if c.conn == nil {
		if err := c.connect(); err != nil {
			return err
		}
	}
	lock, result := zk.NewLock(c.conn, "/"+op.Key, zk.WorldACL(zk.PermAll)), make(chan error, 1)
	go func() { result <- lock.Lock() }()
	select {
	case err := <-result:
		if err != nil {
			return err
		}
	case <-time.After(max(op.WaitLimit(), min(lease()/4, op.Timeout/2))):
		// Lock has no single attempt, and only the end of the session cancels it.
		connected := c.conn.State() == zk.StateHasSession
		c.conn.Close()
		c.conn = nil
		if !connected {
			return zk.ErrNoServer
		}
		return Fail("held")
	}
	c.lock = lock
	c.grant.Store(&op)
	if c.conn.State() != zk.StateHasSession {
		op.Lost()
	}
	return nil
}

func (c *client) release() error {
	if c.lock == nil {
		return Fail("not-held")
	}
	err := c.lock.Unlock()
	if errors.Is(err, zk.ErrNoNode) {
		err = Fail("not-held")
	} else if err != nil {
		return err
	}
	c.lock = nil
	return err
}

func (c *client) Do(op Op) (any, error) {
	// An acquire also completes the release of an earlier grant, if the workload did not.
	if err := c.release(); op.F == "release" || c.lock != nil {
		return nil, err
	}
	return nil, c.acquire(op)
}

func main() {
	Serve([]string{"acquire", "release"}, func(nodes map[string]string) Client {
		// After each round of its addresses, the library fails all queued requests and sleeps for a second.
		var servers []string
		for len(servers) < 3 {
			for _, address := range nodes {
				servers = append(servers, address)
			}
		}
		return &client{servers: servers}
	}, AcquireWaits, SignalsLoss)
}
