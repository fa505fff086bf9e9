// The program stalls the whole server for 200 ms with CLIENT PAUSE, while its only client asks for a free lock.
package main

import (
	"context"
	"fmt"
	"os"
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

func newLocker(client rueidis.ClientOption) rueidislock.Locker {
	client.InitAddress = os.Args[1:]
	return must(rueidislock.NewLocker(rueidislock.LockerOption{ClientOption: client, KeyMajority: 1, NoLoopTracking: true}))
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:6379")
		os.Exit(2)
	}
	name := fmt.Sprint("sleeping-waiter-", time.Now().UnixNano())
	locker := newLocker(rueidis.ClientOption{})
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Second)
	defer cancel()
	if _, release, err := locker.TryWithContext(ctx, name+"-warm-up"); err == nil {
		release()
	}
	redis := locker.Client()
	must(0, redis.Do(ctx, redis.B().ClientPause().Timeout(200).Build()).Error())
	if _, _, err := locker.WithContext(ctx, name); err != nil {
		keys := must(redis.Do(context.Background(), redis.B().Exists().Key("rueidislock:0:"+name).Build()).AsInt64())
		fmt.Println("BUG: no grant in 8 s, although the lock has", keys, "keys:", err)
		os.Exit(1)
	}
	fmt.Println("ok: the client got the lock")
}
