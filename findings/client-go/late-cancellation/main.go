// The program holds all requests of the leader, and compares the end of its context with the election of a second
// candidate.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// link holds the requests of a client from the time that cutOff is set until healed is closed.
type link struct{ http.RoundTripper }

var (
	cutOff atomic.Bool
	healed = make(chan struct{})
)

func (l link) RoundTrip(request *http.Request) (*http.Response, error) {
	if cutOff.Load() {
		select {
		case <-healed:
		case <-request.Context().Done():
			return nil, request.Context().Err()
		}
	}
	return l.RoundTripper.RoundTrip(request)
}

func connect(wrap func(http.RoundTripper) http.RoundTripper) coordination.LeasesGetter {
	return must(coordination.NewForConfig(&rest.Config{
		Host: os.Args[1], BearerToken: os.Getenv("TOKEN"), TLSClientConfig: rest.TLSClientConfig{Insecure: true}, WrapTransport: wrap,
	}))
}

// lead returns the context of the candidate's term, once it is elected. The times are the defaults of Kubernetes.
func lead(api coordination.LeasesGetter, name, identity string, stopped func()) context.Context {
	terms := make(chan context.Context)
	go leaderelection.RunOrDie(context.Background(), leaderelection.LeaderElectionConfig{
		Lock: &resourcelock.LeaseLock{
			LeaseMeta:  metav1.ObjectMeta{Namespace: "default", Name: name},
			Client:     api,
			LockConfig: resourcelock.ResourceLockConfig{Identity: identity},
		},
		ReleaseOnCancel: true,
		LeaseDuration:   15 * time.Second,
		RenewDeadline:   10 * time.Second,
		RetryPeriod:     2 * time.Second,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(term context.Context) { terms <- term },
			OnStoppedLeading: stopped,
		},
	})
	return <-terms
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "give the address of a test server, such as https://127.0.0.1:6443")
		os.Exit(2)
	}
	name := fmt.Sprint("late-cancellation-", time.Now().UnixNano())
	faulty := connect(func(inner http.RoundTripper) http.RoundTripper { return link{inner} })
	hold := lead(faulty, name, "A", func() {})
	time.Sleep(time.Second)
	cutOff.Store(true)
	lead(connect(nil), name, "B", func() {})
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
