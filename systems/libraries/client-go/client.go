package main

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"os"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func lease() time.Duration {
	return time.Duration(max(2, math.Ceil(Hello.Params["ttl_ms"].(float64)/1000))) * time.Second
}

// Candidates compare renewal times only to the second, so a leader can rely on one second less than the lease.
func safeLease() time.Duration { return lease() - time.Second }

func retryPeriod() time.Duration { return lease() / 10 }

func renewDeadline() time.Duration { return min(lease()*2/3, safeLease()-retryPeriod()*3/2) }

// elected is the context key of the channel that receives the context of a term.
type elected struct{}

// The signal of a loss is the context of OnStartedLeading.
type client struct {
	api     coordination.LeasesGetter
	key     string
	elector *leaderelection.LeaderElector
	term    context.Context
	stop    func()
}

func (c *client) newElector(key string) (*leaderelection.LeaderElector, error) {
	return leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: &resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Namespace: "default", Name: strings.ToLower(key)},
			Client:     c.api,
			LockConfig: resourcelock.ResourceLockConfig{Identity: rand.Text()},
		},
		ReleaseOnCancel: true,
		LeaseDuration:   lease(),
		RenewDeadline:   renewDeadline(),
		RetryPeriod:     retryPeriod(),
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(term context.Context) { term.Value(elected{}).(chan context.Context) <- term },
			OnStoppedLeading: func() {},
		},
	})
}

func (c *client) acquire(op Op) (_ any, err error) {
	// A refused elector is kept, because it takes over only a Lease that it has seen unchanged for a whole lease.
	if c.elector == nil || c.key != op.Key {
		if c.elector, err = c.newElector(op.Key); err != nil {
			return nil, err
		}
		c.key = op.Key
	}
	terms, stopped := make(chan context.Context, 1), make(chan struct{})
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), elected{}, terms))
	c.stop = func() { cancel(); <-stopped }
	go func() { c.elector.Run(ctx); close(stopped) }()
	select {
	case c.term = <-terms:
		context.AfterFunc(c.term, op.Lost)
		return map[string]int64{"ttl_ms": safeLease().Milliseconds()}, nil
	case <-time.After(max(op.WaitLimit(), min(lease()/4, op.Timeout/2))): // there is no single attempt
		c.stop()
		if c.elector.GetLeader() == "" {
			return nil, errors.New("the wait ended without a known leader")
		}
		return nil, Fail("held")
	}
}

func (c *client) release() error {
	if c.term == nil {
		return Fail("not-held")
	}
	lost := c.term.Err() != nil
	c.stop()
	kept := c.elector.IsLeader()
	c.term, c.elector = nil, nil
	if lost {
		return Fail("not-held")
	} else if kept {
		return errors.New("the elector stopped without releasing the Lease")
	}
	return nil
}

func (c *client) Do(op Op) (any, error) {
	// An acquire also ends an earlier term that the workload did not release.
	if err := c.release(); op.F == "release" {
		return nil, err
	}
	return c.acquire(op)
}

func main() {
	Serve([]string{"acquire", "release"}, func(nodes map[string]string) Client {
		return &client{api: coordination.NewForConfigOrDie(&rest.Config{
			Host:            "https://" + nodes["n1"],
			BearerToken:     os.Getenv("TOKEN"),
			TLSClientConfig: rest.TLSClientConfig{Insecure: true},
			QPS:             -1, // the default limit is too low for short leases
		})}
	}, AcquireWaits, SignalsLoss)
}
