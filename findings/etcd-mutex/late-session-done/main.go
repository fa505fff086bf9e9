// The program cuts off ten holders whose timers have different phases, and compares the end of each session with the
// grant to a successor.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync/atomic"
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

var cutOff atomic.Bool

// link discards what the client sends once cutOff is set.
type link struct{ net.Conn }

func (l link) Write(data []byte) (int, error) {
	if cutOff.Load() {
		return len(data), nil
	}
	return l.Conn.Write(data)
}

func newSession(options ...grpc.DialOption) *concurrency.Session {
	etcd := must(clientv3.New(clientv3.Config{Endpoints: os.Args[1:], DialTimeout: 5 * time.Second, DialOptions: options}))
	return must(concurrency.NewSession(etcd, concurrency.WithTTL(3)))
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:2379")
		os.Exit(2)
	}
	name := fmt.Sprint("late-session-done-", time.Now().UnixNano())
	dial := grpc.WithContextDialer(func(_ context.Context, address string) (net.Conn, error) {
		socket, err := net.Dial("tcp", address)
		return link{socket}, err
	})
	successor, overlaps := newSession(), make(chan time.Duration)
	for i := range 10 {
		holder, key := newSession(dial), fmt.Sprint(name, "-", i)
		must(0, concurrency.NewMutex(holder, key).Lock(context.Background()))
		go func() {
			must(0, concurrency.NewMutex(successor, key).Lock(context.Background()))
			granted := time.Now()
			<-holder.Done()
			overlaps <- time.Since(granted)
		}()
		time.Sleep(330 * time.Millisecond)
	}
	time.Sleep(time.Second)
	cutOff.Store(true)
	var longest time.Duration
	for range 10 {
		longest = max(longest, <-overlaps)
	}
	if longest > 100*time.Millisecond {
		fmt.Println("BUG: a session outlived its successor's grant by", longest)
		os.Exit(1)
	}
	fmt.Println("ok: every session ended in time")
}
