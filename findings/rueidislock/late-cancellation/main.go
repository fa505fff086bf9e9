// The program discards everything that the holder sends, and compares the end of its context with the grant to a second
// client.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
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

func newLocker(client rueidis.ClientOption) rueidislock.Locker {
	client.InitAddress = os.Args[1:]
	return must(rueidislock.NewLocker(rueidislock.LockerOption{ClientOption: client, KeyMajority: 1, NoLoopTracking: true, TryNextAfter: time.Second}))
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:6379")
		os.Exit(2)
	}
	name := fmt.Sprint("late-cancellation-", time.Now().UnixNano())
	first := newLocker(rueidis.ClientOption{DialFn: func(address string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error) {
		socket, err := dialer.Dial("tcp", address)
		return link{socket}, err
	}})
	hold, _, err := first.WithContext(context.Background(), name)
	must(0, err)
	cutOff.Store(true)
	_, _, err = newLocker(rueidis.ClientOption{}).WithContext(context.Background(), name)
	must(0, err)
	granted := time.Now()
	select {
	case <-hold.Done():
	case <-time.After(5 * time.Second):
	}
	if overlap := time.Since(granted); overlap > 100*time.Millisecond {
		fmt.Println("BUG: the first holder's context outlived the second grant by at least", overlap)
		os.Exit(1)
	}
	fmt.Println("ok: the first holder's context ended in time")
}
