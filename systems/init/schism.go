// The client protocol of schism, for clients in Go (`schism docs client-protocol`).
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"sync"
	"time"
)

// Hello is the harness's handshake. It is set before any client is created.
var Hello struct {
	Protocol         int
	System, Workload string
	Nodes            []struct{ ID, Addr string }
	Seed             uint64
	Params           map[string]any
	Vault            struct{ Addr string } // the protected resource, for a client that is its own holder
}

// Op is an operation: run F on Node with Key and Value, within Timeout.
type Op struct {
	F, Node, Key string
	Value        json.RawMessage
	Timeout      time.Duration
	Process      uint64
}

// Context is cancelled when the process has run for Timeout. Unlike a deadline it does not expire while the
// process is paused, so that a reply which arrived meanwhile is still read.
func (op Op) Context() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		op.await(ctx.Done(), 0)
	}()
	return ctx, cancel
}

// Tell sends an unsolicited event about the operation's key, such as "lost" when a lock is known to be gone.
// Any goroutine may call it, also after the operation has completed.
func (op Op) Tell(f string, value any) {
	schismSend(map[string]any{"x": "event", "f": f, "process": op.Process, "key": op.Key, "value": value})
}

// await reports whether done was closed in time. It subtracts the wait, except for pauses, from Timeout.
func (op *Op) await(done <-chan struct{}, grace time.Duration) bool {
	const slice = 50 * time.Millisecond
	ticker := time.NewTicker(slice)
	defer ticker.Stop()
	for !schismClosed(done) && op.Timeout+grace > 0 {
		began := time.Now()
		select {
		case <-done:
		case <-ticker.C:
		}
		if elapsed := time.Since(began); elapsed < 4*slice {
			op.Timeout -= elapsed
		}
	}
	return schismClosed(done)
}

// Fail means the operation did not and will not take effect. Any other error means the outcome is unknown.
type Fail string

func (fail Fail) Error() string { return string(fail) }

// Client runs one worker's operations sequentially. It must never retry a request.
type Client interface {
	Do(op Op) (any, error)
}

// ServeOption changes the behavior of Serve.
type ServeOption int

const (
	// RenewsInBackground declares that the client library keeps leases alive by itself.
	RenewsInBackground ServeOption = iota
	// KeepBlocked keeps a client that is still blocked in a call that timed out. By default it is replaced,
	// unless it was ever asked to acquire a lock.
	KeepBlocked
)

// Serve handles requests from the harness until end of input. `can` lists the supported functions;
// `newClient` creates the client for one worker, given the address of each node.
func Serve(can []string, newClient func(nodes map[string]string) Client, options ...ServeOption) {
	os.Stdout = os.Stderr // redirect all other output to the log
	input := json.NewDecoder(os.Stdin)
	if err := input.Decode(&Hello); err != nil || Hello.Protocol != 1 {
		log.Fatalf("expected protocol 1, found %d: %v", Hello.Protocol, err)
	}
	nodes := map[string]string{}
	for _, node := range Hello.Nodes {
		nodes[node.ID] = node.Addr
	}
	template := schismWorker{can: map[string]bool{}, newClient: func() Client { return newClient(nodes) }}
	for _, f := range can {
		template.can[f] = true
	}
	hello := map[string]any{"x": "hello", "client": "go", "can": can, "max_in_flight": 64}
	for _, option := range options {
		switch option {
		case RenewsInBackground:
			hello["renews"] = "background"
		case KeepBlocked:
			template.keep = true
		}
	}
	schismSend(hello)

	var all sync.WaitGroup
	queues := map[uint64]chan schismRequest{}
	for {
		var request schismRequest
		if err := input.Decode(&request); err == io.EOF {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		thread := request.Process
		if request.Thread != nil {
			thread = *request.Thread
		}
		if queues[thread] == nil {
			worker, queue := template, make(chan schismRequest, 64)
			worker.nextNode, queues[thread] = thread, queue
			all.Add(1)
			go func() {
				defer all.Done()
				for request := range queue {
					worker.handle(request)
				}
			}()
		}
		queues[thread] <- request
	}
	for _, queue := range queues {
		close(queue)
	}
	all.Wait()
}

// The names below have a prefix because this file shares its package with the client.

// A library that honors its timeout answers within this much more.
const schismGrace = 500 * time.Millisecond

var (
	schismOutput  = json.NewEncoder(os.Stdout)
	schismLock    sync.Mutex
	schismTimeout = errors.New("timeout")
	// These have no effect, so their errors are definite failures.
	schismReads = map[string]bool{"read": true, "read-serializable": true, "final-read": true, "get": true, "status": true}
)

func schismSend(message map[string]any) {
	schismLock.Lock()
	defer schismLock.Unlock()
	if err := schismOutput.Encode(message); err != nil {
		log.Fatal(err)
	}
}

func schismClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

type schismRequest struct {
	ID, Process uint64
	Thread      *uint64
	F, Node     string
	Key, Value  json.RawMessage
	TimeoutMs   int64 `json:"timeout_ms"`
}

// schismWorker owns one client, and never calls it twice at once.
type schismWorker struct {
	can       map[string]bool
	newClient func() Client
	keep      bool
	nextNode  uint64
	client    Client
	invoked   bool          // whether the last call was to the client, and not to newClient
	done      chan struct{} // closed when the last call has returned
}

func (w *schismWorker) handle(request schismRequest) {
	timeout := time.Duration(request.TimeoutMs) * time.Millisecond
	op := Op{request.F, request.Node, "default", request.Value, timeout, request.Process}
	if request.Key != nil && json.Unmarshal(request.Key, &op.Key) != nil {
		op.Key = string(request.Key) // an integer
	}
	if op.Node == "" {
		op.Node = Hello.Nodes[w.nextNode%uint64(len(Hello.Nodes))].ID
	}
	var value any
	sent, err := false, w.prepare(&op)
	if err == nil {
		sent, w.invoked, w.keep = !schismReads[op.F], true, w.keep || op.F == "acquire"
		value, err = w.call(&op, w.client.Do)
	}
	if err == nil {
		schismSend(map[string]any{"x": "ok", "id": request.ID, "value": value})
		return
	}
	w.nextNode++
	x, why := "fail", "unavailable: "+err.Error()
	if sent {
		x, why = "info", "unknown: "+err.Error()
	}
	var fail Fail
	if errors.As(err, &fail) {
		x, why = "fail", string(fail)
	} else if err == schismTimeout {
		why = "timeout"
	}
	schismSend(map[string]any{"x": x, "id": request.ID, "error": why})
}

// prepare ensures that there is an idle client for the operation.
func (w *schismWorker) prepare(op *Op) error {
	if !w.can[op.F] {
		return Fail("unknown-function: " + op.F)
	}
	if w.done != nil && !schismClosed(w.done) {
		if w.invoked && !w.keep {
			log.Printf("%s of process %d: replacing the client object, which is still blocked", op.F, op.Process)
			w.client, w.invoked = nil, false
		} else if !op.await(w.done, 0) {
			return Fail("client-blocked: an earlier call has not returned; pass op.Context() to the library")
		}
	}
	if w.client != nil {
		return nil
	}
	_, err := w.call(op, func(Op) (any, error) {
		w.client = w.newClient()
		return nil, nil
	})
	return err
}

// call runs the user's code, which continues after a timeout.
func (w *schismWorker) call(op *Op, function func(Op) (any, error)) (any, error) {
	var value any
	var err error
	if op.Timeout < time.Millisecond {
		op.Timeout = time.Millisecond // many libraries treat zero as no limit
	}
	argument, done := *op, make(chan struct{})
	w.done = done
	go func() {
		value, err = function(argument)
		close(done)
	}()
	if op.await(done, schismGrace) {
		return value, err
	}
	go func() {
		<-done
		log.Printf("%s of process %d: returned (%v, %v) after its timeout", argument.F, argument.Process, value, err)
	}()
	return nil, schismTimeout
}
