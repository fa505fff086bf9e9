package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"sync"
	"time"

	"cirello.io/pglock"
)

func lease() time.Duration {
	return time.Duration(Hello.Params["ttl_ms"].(float64)) * time.Millisecond
}

// A call of Do, which holds the lock from its grant until it is stopped.
type call struct {
	key      string
	granted  chan context.Context
	returned chan error
	stop     context.CancelFunc
}

// The signal of a loss is the context that Do passes to its function.
type client struct {
	locks *pglock.Client
	call  *call
	hold  context.Context
}

func (c *client) do(ctx context.Context, op Op, waits bool, granted chan<- context.Context) error {
	work := func(hold context.Context, _ *pglock.Lock) error {
		select {
		case granted <- hold:
			<-ctx.Done()
			return nil
		case <-time.After(lease() / 4):
			return errors.New("no acquire was waiting for the grant")
		}
	}
	if closes := op.Variant() == "close-refused"; closes || !waits {
		var object *pglock.Lock // what Acquire would return
		err := c.locks.Do(ctx, op.Key, work, pglock.FailIfLocked(), func(lock *pglock.Lock) { object = lock })
		refused := errors.Is(err, pglock.ErrNotAcquired)
		if refused && closes {
			object.Close()
		}
		if !refused || !waits {
			return err
		}
	}
	return c.locks.Do(ctx, op.Key, work)
}

func (c *client) acquire(op Op) error {
	// Only a waiter takes over an abandoned lock. In workloads that never wait, one call therefore spans the attempts.
	spans := op.WaitLimit() == 0 && Hello.Workload != "conversation"
	if c.call != nil {
		// The call from an earlier attempt would sleep for up to a lease beside a released lock.
		if _, err := c.locks.Get(op.Key); errors.Is(err, pglock.ErrLockNotFound) {
			c.endCall()
		} else if err != nil {
			return err
		}
	}
	var limit <-chan time.Time
	if spans {
		limit = time.After(min(lease()/4, op.Timeout/2))
	} else if op.WaitLimit() > 0 {
		limit = time.After(op.WaitLimit())
	}
	if c.call == nil {
		ctx, stop := context.WithCancel(context.Background())
		started := &call{op.Key, make(chan context.Context), make(chan error, 1), stop}
		go func() { started.returned <- c.do(ctx, op, limit != nil, started.granted) }()
		c.call = started
	}
	select {
	case c.hold = <-c.call.granted:
		context.AfterFunc(c.hold, op.Lost)
		return nil
	case err := <-c.call.returned:
		c.call.stop()
		c.call = nil
		if !errors.Is(err, pglock.ErrNotAcquired) {
			return err
		}
	case <-limit:
		if !spans {
			c.endCall()
		}
	}
	return Fail("held")
}

func (c *client) endCall() {
	c.call.stop()
	<-c.call.returned // Do discards the error of its release
	c.call, c.hold = nil, nil
}

func (c *client) Do(op Op) (any, error) {
	held := c.hold != nil && c.hold.Err() == nil
	if c.call != nil && (c.hold != nil || c.call.key != op.Key) {
		c.endCall()
	}
	if op.F == "acquire" {
		return nil, c.acquire(op)
	} else if !held {
		return nil, Fail("not-held")
	}
	return nil, nil
}

// The threads share one pool, because each connection is a process on the server.
var pool = sync.OnceValue(func() *sql.DB {
	db, err := sql.Open("postgres", "postgres://postgres@"+Hello.Nodes[0].Addr+"/postgres?sslmode=disable")
	if err != nil {
		log.Fatal(err)
	}
	return db
})

func main() {
	DeclareVariants("plain", "close-refused")
	Serve([]string{"acquire", "release"}, func(map[string]string) Client {
		locks, err := pglock.New(pool(), pglock.WithLeaseDuration(lease()), pglock.WithHeartbeatFrequency(lease()/3))
		if err != nil {
			log.Fatal(err)
		}
		return &client{locks: locks}
	}, AcquireWaits, SignalsLoss)
}
