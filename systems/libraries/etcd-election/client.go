package main

import (
	"context"
	"errors"
	"log"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func lease() time.Duration {
	return time.Duration(math.Ceil(Hello.Params["ttl_ms"].(float64)/1000)) * time.Second
}

// The signal of a loss is the end of the session. The fencing token is a revision.
type client struct {
	etcd     *clientv3.Client
	session  *concurrency.Session
	election *concurrency.Election
	unwatch  func() bool
}

func (c *client) acquire(ctx context.Context, op Op) (any, error) {
	if c.session == nil || c.session.Ctx().Err() != nil {
		session, err := concurrency.NewSession(c.etcd, concurrency.WithTTL(int(lease().Seconds())))
		if err != nil {
			return nil, Fail("unavailable: " + err.Error())
		}
		c.session = session
	}
	election := concurrency.NewElection(c.session, op.Key)
	// There is no single attempt, so a short wait stands in for one.
	wait, cancel := context.WithTimeout(ctx, max(op.WaitLimit(), min(lease()/4, op.Timeout/2)))
	defer cancel()
	err := election.Campaign(wait, "candidate")
	// Without a header, the server may not have answered at all.
	if errors.Is(err, context.DeadlineExceeded) && (op.WaitLimit() > 0 || election.Header() != nil) {
		return nil, Fail("held")
	}
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		c.session.Orphan()
	}
	if err != nil {
		return nil, err
	}
	c.election, c.unwatch = election, context.AfterFunc(c.session.Ctx(), op.Lost)
	return map[string]int64{"token": election.Rev(), "ttl_ms": lease().Milliseconds()}, nil
}

func (c *client) Do(op Op) (any, error) {
	ctx, cancel := op.Context()
	defer cancel()
	held := c.election != nil && c.session.Ctx().Err() == nil
	// An acquire also completes the release of an earlier grant, if the workload did not.
	if c.election != nil {
		c.unwatch()
		if err := c.election.Resign(ctx); err != nil {
			return nil, err
		}
		c.election = nil
	}
	if op.F == "acquire" {
		return c.acquire(ctx, op)
	} else if !held {
		return nil, Fail("not-held")
	}
	return nil, nil
}

func main() {
	Serve([]string{"acquire", "release"}, func(nodes map[string]string) Client {
		etcd, err := clientv3.NewFromURL(nodes["n1"])
		if err != nil {
			log.Fatal(err)
		}
		// By default a session waits 5 s for its first keep-alive, which is longer than a short lease.
		etcd.Lease = clientv3.NewLeaseFromLeaseClient(clientv3.RetryLeaseClient(etcd), etcd, lease()*9/10)
		return &client{etcd: etcd}
	}, AcquireWaits, SignalsLoss)
}
