// The program revokes a waiting candidate's lease, which has the effect of an expiry.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newSession(options ...grpc.DialOption) *concurrency.Session {
	etcd := must(clientv3.New(clientv3.Config{Endpoints: os.Args[1:], DialTimeout: 5 * time.Second, DialOptions: options}))
	return must(concurrency.NewSession(etcd))
}

func countKeys(session *concurrency.Session, prefix string) int64 {
	return must(session.Client().Get(context.Background(), prefix, clientv3.WithPrefix())).Count
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:2379")
		os.Exit(2)
	}
	name := fmt.Sprint("campaign-beside-leader-", time.Now().UnixNano())
	ctx := context.Background()
	a, b, c := newSession(), newSession(), newSession()
	first := concurrency.NewElection(a, name)
	must(0, first.Campaign(ctx, "A"))
	result := make(chan error)
	go func() { result <- concurrency.NewElection(b, name).Campaign(ctx, "B") }()
	for countKeys(a, name) < 2 {
		time.Sleep(50 * time.Millisecond)
	}
	must(a.Client().Revoke(ctx, b.Lease()))
	must(0, first.Resign(ctx))
	must(0, concurrency.NewElection(c, name).Campaign(ctx, "C"))
	err := <-result
	if err == nil {
		fmt.Println("BUG: the campaigns of B and C both succeeded, and neither has resigned")
		os.Exit(1)
	}
	fmt.Println("ok: B's Campaign failed:", err)
}
