// The program discards everything that the holder sends, and compares the end of its context with the grant to a second
// client.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"cirello.io/pglock"
	"github.com/lib/pq"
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

type dialer struct{}

func (d dialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, 0)
}

func (dialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	socket, err := net.DialTimeout(network, address, timeout)
	return link{socket}, err
}

func newClient(db *sql.DB) *pglock.Client {
	client := must(pglock.New(db, pglock.WithLeaseDuration(3*time.Second), pglock.WithHeartbeatFrequency(time.Second)))
	must(0, client.TryCreateTable())
	return client
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 'postgres://postgres@127.0.0.1:5432/postgres?sslmode=disable'")
		os.Exit(2)
	}
	name := fmt.Sprint("late-cancellation-", time.Now().UnixNano())
	connector := must(pq.NewConnector(os.Args[1]))
	connector.Dialer(dialer{})
	holds := make(chan context.Context)
	go func() {
		must(0, newClient(sql.OpenDB(connector)).Do(context.Background(), name, func(hold context.Context, _ *pglock.Lock) error {
			holds <- hold
			select {}
		}))
	}()
	hold := <-holds
	cutOff.Store(true)
	must(newClient(must(sql.Open("postgres", os.Args[1]))).Acquire(name))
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
