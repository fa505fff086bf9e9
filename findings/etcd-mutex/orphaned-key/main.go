// The program replaces the reply to the first transaction with a connection error.
package main

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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

// loseReply replaces the reply to the first transaction with the error of a reset connection.
func loseReply() grpc.DialOption {
	var lost atomic.Bool
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := invoke(ctx, method, request, reply, conn, options...)
		if method == "/etcdserverpb.KV/Txn" && !lost.Swap(true) {
			return status.Error(codes.Unavailable, "connection reset by peer")
		}
		return err
	})
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:2379")
		os.Exit(2)
	}
	name := fmt.Sprint("orphaned-key-", time.Now().UnixNano())
	session := newSession(loseReply())
	mutex := concurrency.NewMutex(session, name)
	fmt.Println("Lock:", mutex.Lock(context.Background()))
	fmt.Println("Unlock:", mutex.Unlock(context.Background()))
	if countKeys(session, name) > 0 {
		fmt.Println("BUG: a key is left, which blocks all others for as long as the session lives")
		os.Exit(1)
	}
	fmt.Println("ok: no key is left")
}
