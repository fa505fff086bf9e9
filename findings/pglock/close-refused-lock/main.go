// The program uses three clients, and needs no fault.
package main

import (
	"database/sql"
	"fmt"
	"os"
	"time"

	"cirello.io/pglock"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newClient(db *sql.DB) *pglock.Client {
	client := must(pglock.New(db, pglock.WithLeaseDuration(20*time.Second), pglock.WithHeartbeatFrequency(5*time.Second)))
	must(0, client.TryCreateTable())
	return client
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as 'postgres://postgres@127.0.0.1:5432/postgres?sslmode=disable'")
		os.Exit(2)
	}
	name := fmt.Sprint("close-refused-lock-", time.Now().UnixNano())
	db := must(sql.Open("postgres", os.Args[1]))
	a, b, c := newClient(db), newClient(db), newClient(db)
	held := must(a.Acquire(name))
	time.Sleep(time.Second) // the first heartbeat follows the grant at once
	refused, err := b.Acquire(name, pglock.FailIfLocked())
	fmt.Println("B's Acquire:", err)
	if refused != nil {
		fmt.Println("B's Close:", refused.Close())
	}
	_, err = c.Acquire(name, pglock.FailIfLocked())
	if err == nil && !held.IsReleased() {
		fmt.Println("BUG: A and C both hold the lock")
		os.Exit(1)
	}
	fmt.Println("ok: C's Acquire:", err)
}
