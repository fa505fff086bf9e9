// Charges orders with River on PostgreSQL. The arguments `migrate` and `load` create its tables and place orders.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

var isFixed = os.Getenv("FIXED") == "1"

type chargeArgs struct {
	Order int `json:"order"`
}

func (chargeArgs) Kind() string { return "charge" }

func charge(ctx context.Context, job *river.Job[chargeArgs]) error {
	body := strings.NewReader(fmt.Sprintf(`{"order": %d}`, job.Args.Order))
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv("PROVIDER_URL")+"/charges", body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if isFixed {
		request.Header.Set("Idempotency-Key", fmt.Sprintf("order-%d", job.Args.Order))
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the provider answered %s", response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// placeOrders prints each order that the queue has accepted.
func placeOrders(ctx context.Context, client *river.Client[pgx.Tx]) {
	for order := 1001; ; order++ {
		if _, err := client.Insert(ctx, chargeArgs{order}, nil); err != nil {
			log.Print(err)
		} else {
			fmt.Println(order)
		}
		time.Sleep(time.Second)
	}
}

func work(ctx context.Context, client *river.Client[pgx.Tx]) error {
	if err := client.Start(ctx); err != nil {
		return err
	}
	terminated, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	<-terminated.Done()
	return client.Stop(ctx)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	driver := riverpgxv5.New(must(pgxpool.New(ctx, os.Getenv("DATABASE_URL"))))
	if slices.Contains(os.Args, "migrate") {
		must(must(rivermigrate.New(driver, nil)).Migrate(ctx, rivermigrate.DirectionUp, nil))
		return
	}
	config := river.Config{
		Queues:  map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 10}},
		Workers: river.NewWorkers(),
	}
	if isFixed {
		config.JobTimeout = 15 * time.Second
		config.RescueStuckJobsAfter = 20 * time.Second
	}
	river.AddWorker(config.Workers, river.WorkFunc(charge))
	client := must(river.NewClient(driver, &config))
	if slices.Contains(os.Args, "load") {
		placeOrders(ctx, client)
	} else if err := work(ctx, client); err != nil {
		log.Fatal(err)
	}
}
