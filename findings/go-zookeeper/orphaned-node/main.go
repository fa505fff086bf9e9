// The program closes the connection once, when Lock lists the children.
package main

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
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

var broken atomic.Bool

type link struct{ net.Conn }

func (l link) Write(request []byte) (int, error) {
	const getChildren2 = 12
	if request[11] == getChildren2 && !broken.Swap(true) {
		return len(request), l.Close()
	}
	return l.Conn.Write(request)
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 127.0.0.1:2181")
		os.Exit(2)
	}
	name := fmt.Sprint("/orphaned-node-", time.Now().UnixNano())
	conn := connect(10*time.Second, func(network, address string, timeout time.Duration) (net.Conn, error) {
		socket, err := net.DialTimeout(network, address, timeout)
		return link{socket}, err
	}, nil)
	lock := zk.NewLock(conn, name, acl)
	fmt.Println("Lock:", lock.Lock())
	fmt.Println("Unlock:", lock.Unlock())
	if left := children(conn, name); len(left) > 0 {
		fmt.Println("BUG: nobody holds the lock, but this node blocks it:", left)
		os.Exit(1)
	}
	fmt.Println("ok: no node is left")
}
