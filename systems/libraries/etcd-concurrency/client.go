package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/version"
)

// The fencing token is the revision that created the lock's key.
type client struct {
	etcd    *clientv3.Client
	session *concurrency.Session
	mutex   *concurrency.Mutex
}

func (c *client) acquire(ctx context.Context, key string) (any, error) {
	if c.session != nil {
		c.session.Orphan()
		c.etcd.Revoke(ctx, c.session.Lease()) // if this fails, the lease expires
	}
	lease, err := c.etcd.Grant(ctx, int64(math.Ceil(Hello.Params["ttl_ms"].(float64)/1000)))
	if err != nil {
		return nil, Fail("unavailable: " + err.Error())
	}
	if c.session, err = concurrency.NewSession(c.etcd, concurrency.WithLease(lease.ID)); err != nil {
		return nil, Fail("unavailable: " + err.Error())
	}
	c.mutex = concurrency.NewMutex(c.session, key)
	// Version 3.4 has no TryLock. A wait that times out has an unknown outcome.
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := c.mutex.Lock(wait); err != nil {
		return nil, err
	}
	owned, err := c.etcd.Get(ctx, c.mutex.Key())
	if err != nil {
		return nil, err
	}
	if len(owned.Kvs) == 0 {
		return nil, errors.New("the lock expired before its token was read")
	}
	return map[string]int64{"token": owned.Kvs[0].CreateRevision, "ttl_ms": lease.TTL * 1000}, nil
}

func (c *client) Do(op Op) (any, error) {
	ctx, cancel := op.Context()
	defer cancel()
	if op.F == "acquire" {
		return c.acquire(ctx, op.Key)
	}
	if c.session == nil {
		return nil, Fail("not-held")
	}
	_, err := c.etcd.KeepAliveOnce(ctx, c.session.Lease())
	if err == rpctypes.ErrLeaseNotFound {
		err = Fail("not-held") // Unlock ignores a missing key
	}
	if op.F == "release" {
		if err := c.mutex.Unlock(ctx); err != nil {
			return nil, err
		}
	}
	return nil, err
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "--version" {
		fmt.Println(version.Version)
		return
	}
	Serve([]string{"acquire", "renew", "release"}, func(nodes map[string]string) Client {
		etcd, err := clientv3.NewFromURL(nodes["n1"])
		if err != nil {
			panic(err)
		}
		return &client{etcd: etcd}
	}, RenewsInBackground)
}
