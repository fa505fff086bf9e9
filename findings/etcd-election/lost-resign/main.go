// The program makes the first Resign fail with a cancelled context, and repeats it.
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
	name := fmt.Sprint("lost-resign-", time.Now().UnixNano())
	session := newSession()
	election := concurrency.NewElection(session, name)
	ctx, cancel := context.WithCancel(context.Background())
	must(0, election.Campaign(ctx, "candidate"))
	cancel()
	fmt.Println("first Resign:", election.Resign(ctx))
	fmt.Println("second Resign:", election.Resign(context.Background()))
	if countKeys(session, name) > 0 {
		fmt.Println("BUG: a key is left, which blocks all others for as long as the session lives")
		os.Exit(1)
	}
	fmt.Println("ok: no key is left")
}
