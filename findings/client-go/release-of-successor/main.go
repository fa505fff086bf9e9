// The program holds all requests of the leader until a second candidate is elected, and then reads the Lease.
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
	name := fmt.Sprint("release-of-successor-", time.Now().UnixNano())
	faulty := connect(func(inner http.RoundTripper) http.RoundTripper { return link{inner} })
	healthy, stopped := connect(nil), make(chan struct{})
	lead(faulty, name, "A", func() { close(stopped) })
	time.Sleep(time.Second)
	cutOff.Store(true)
	term := lead(healthy, name, "B", func() {})
	time.Sleep(300 * time.Millisecond) // the first renewal follows the election at once
	close(healed)
	<-stopped
	lease := must(healthy.Leases("default").Get(context.Background(), name, metav1.GetOptions{}))
	if *lease.Spec.HolderIdentity == "" && term.Err() == nil {
		fmt.Println("BUG: B leads, but A has freed the Lease for any other candidate")
		os.Exit(1)
	}
	fmt.Println("ok: the holder is", *lease.Spec.HolderIdentity)
}
