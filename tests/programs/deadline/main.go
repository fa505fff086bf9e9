// The bug: the deadline of its lease in Redis is a time of the wall clock. With --fixed, it is monotonic,
// and a new leader waits for a lease, because a jump of Redis's clock ends the former one early.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"
)

const lease = 3 * time.Second

const hold = `local owner = redis.call('get', 'lease') if owner and owner ~= ARGV[1] then return 0 end ` +
	`redis.call('set', 'lease', ARGV[1], 'px', ARGV[2]) return 1`

func takeOrRenew(me string) bool {
	address := net.JoinHostPort(os.Getenv("REDIS_HOST"), os.Getenv("REDIS_PORT"))
	connection, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return false
	}
	defer connection.Close()
	if connection.SetDeadline(time.Now().Add(time.Second)) != nil {
		return false
	}
	fmt.Fprintf(connection, "eval %q 0 %s %d\r\n", hold, me, lease.Milliseconds())
	reply, _ := bufio.NewReader(connection).ReadString('\n')
	return reply == ":1\r\n"
}

func main() {
	isFixed := len(os.Args) > 1 && os.Args[1] == "--fixed"
	me := fmt.Sprint(os.Getenv("SCHISM_COPY"), time.Now().UnixNano())
	var deadline atomic.Value
	deadline.Store(time.Time{})
	go func() {
		refused := time.Now()
		for {
			sent := time.Now()
			if !isFixed {
				// This removes the reading of the monotonic clock.
				sent = sent.Round(0)
			}
			if !takeOrRenew(me) {
				refused = time.Now()
			} else if !isFixed || time.Since(refused) > lease+time.Second {
				deadline.Store(sent.Add(lease - 200*time.Millisecond))
			}
			time.Sleep(500 * time.Millisecond)
		}
	}()
	for range time.Tick(100 * time.Millisecond) {
		if time.Now().Before(deadline.Load().(time.Time)) {
			fmt.Println("sent a report")
		}
	}
}
