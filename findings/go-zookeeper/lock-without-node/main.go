// The program imitates a pause: it closes the waiter's socket, and blocks the delivery of its wake-up until its session
// has expired. It lists the server three times.
package main

import (
	"fmt"
	"net"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

var acl = zk.WorldACL(zk.PermAll)

func connect(timeout time.Duration, dial zk.Dialer, callback zk.EventCallback) *zk.Conn {
	servers := []string{os.Args[1], os.Args[1], os.Args[1]}
	conn, _, err := zk.Connect(servers, timeout, zk.WithDialer(dial), zk.WithEventCallback(callback), zk.WithLogInfo(false))
	return must(conn, err)
}

func children(conn *zk.Conn, path string) []string {
	names, _, err := conn.Children(path)
	return must(names, err)
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:2181")
		os.Exit(2)
	}
	name := fmt.Sprint("/lock-without-node-", time.Now().UnixNano())
	others := connect(20*time.Second, net.DialTimeout, nil)
	first := zk.NewLock(others, name, acl)
	must(0, first.Lock())

	var socket net.Conn
	resume, result := make(chan struct{}), make(chan error)
	waiter := connect(2*time.Second, func(network, address string, timeout time.Duration) (_ net.Conn, err error) {
		socket, err = net.DialTimeout(network, address, timeout)
		return socket, err
	}, func(event zk.Event) {
		if event.Type == zk.EventNodeDeleted {
			socket.Close()
			<-resume
		}
	})
	go func() { result <- zk.NewLock(waiter, name, acl).Lock() }()
	for len(children(others, name)) < 2 {
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(time.Second) // the waiter sets its watch
	must(0, first.Unlock())
	must(0, zk.NewLock(others, name, acl).Lock()) // returns when the waiter's session has expired
	close(resume)
	err := <-result
	if err == nil {
		fmt.Println("BUG: two clients hold the lock, and its nodes are", children(others, name))
		os.Exit(1)
	}
	fmt.Println("ok: the waiter's Lock failed:", err)
}
