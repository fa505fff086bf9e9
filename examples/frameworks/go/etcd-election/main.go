// Sets a price in etcd, while this copy leads an election of the package concurrency.
package main

import (
	"context"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

var isFixed = os.Getenv("FIXED") == "1"

func setPrice(ctx context.Context, client *clientv3.Client, election *concurrency.Election) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	txn := client.Txn(ctx)
	if isFixed {
		// etcd accepts the write only while the leader's key exists.
		txn = txn.If(clientv3.Compare(clientv3.CreateRevision(election.Key()), "=", election.Rev()))
	}
	_, err := txn.Then(clientv3.OpPut("/prices/7", strconv.Itoa(100+rand.IntN(900)))).Commit()
	return err
}

func lead(ctx context.Context, client *clientv3.Client) error {
	session, err := concurrency.NewSession(client)
	if err != nil {
		return err
	}
	defer session.Close()
	// A campaign does not end by itself when its session does.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(session.Ctx(), cancel)()
	election := concurrency.NewElection(session, "/leader")
	if err := election.Campaign(ctx, ""); err != nil {
		return err
	}
	log.Print("became leader")
	for ctx.Err() == nil {
		if err := setPrice(ctx, client, election); err != nil {
			log.Print(err)
		}
		time.Sleep(time.Second)
	}
	return ctx.Err()
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for ctx.Err() == nil {
		log.Print(lead(ctx, client))
	}
}
