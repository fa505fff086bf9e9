// The program hands locks from one locker to a waiting one, without any fault, until a waiter is not woken.
package main

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

const pairs = 32

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newLocker() rueidislock.Locker {
	// The long TryNextAfter excludes the other bug, in which an attempt times out.
	return must(rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: os.Args[1:]},
		KeyMajority:  1, NoLoopTracking: true, TryNextAfter: 4 * time.Second,
	}))
}

// handOver reports whether the waiter got the lock within five seconds of its release.
func handOver(holder, waiter rueidislock.Locker, name string) bool {
	_, release, err := holder.TryWithContext(context.Background(), name)
	must(0, err)
	time.AfterFunc(5*time.Millisecond, release)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if _, release, err := waiter.WithContext(ctx, name); err == nil {
		release()
		return true
	}
	return false
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:6379")
		os.Exit(2)
	}
	holder, waiter, start := newLocker(), newLocker(), time.Now()
	var handovers atomic.Int64
	var running sync.WaitGroup
	for range pairs {
		running.Add(1)
		go func() {
			defer running.Done()
			for time.Since(start) < 30*time.Second {
				number := handovers.Add(1)
				name := fmt.Sprint("lost-gate-", start.UnixNano(), "-", number)
				if !handOver(holder, waiter, name) {
					redis := holder.Client()
					keys := must(redis.Do(context.Background(), redis.B().Exists().Key("rueidislock:0:"+name).Build()).AsInt64())
					fmt.Println("BUG: the waiter of handover", number, "slept for 5 s, although the lock has", keys, "keys")
					os.Exit(1)
				}
			}
		}()
	}
	running.Wait()
	fmt.Println("ok: every waiter got the lock in", handovers.Load(), "handovers")
}
