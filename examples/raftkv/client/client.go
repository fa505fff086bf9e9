// The schism client of raftkv. `schism install` adds the module schism.go.
package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
)

type client struct {
	nodes map[string]string
	owner string
}

type object = map[string]any

type answer struct {
	Value                         json.RawMessage
	Token, Term, Index, LastToken uint64
	Leader, Error                 string
	Data                          object
	Locks                         map[string]struct {
		Owner      string
		Token, Rev uint64
	}
}

// Each request has its own connection, so that net/http never retries.
var transport = &http.Transport{DisableKeepAlives: true}

func (c client) ask(op Op, method, path string, body object) (a answer, err error) {
	text, _ := json.Marshal(body)
	ctx, cancel := op.Context()
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, method, "http://"+c.nodes[op.Node]+path, bytes.NewReader(text))
	response, err := transport.RoundTrip(request)
	if dial := new(net.OpError); errors.As(err, &dial) && dial.Op == "dial" {
		return a, Fail("unreachable")
	} else if err != nil {
		return a, err
	}
	defer response.Body.Close()
	if err = json.NewDecoder(response.Body).Decode(&a); err != nil {
		return a, err
	}
	switch response.StatusCode {
	case http.StatusOK:
		op.ServedBy(op.Node, "")
		return a, nil
	case http.StatusConflict:
		return a, Fail(strings.Replace(a.Error, "not-holder", "not-held", 1))
	case http.StatusServiceUnavailable:
		return a, Fail("unavailable: " + a.Error)
	}
	return a, errors.New(a.Error)
}

func (c client) Do(op Op) (any, error) {
	switch op.F {
	case "read":
		a, err := c.ask(op, "POST", "/v1/get", object{"key": op.Key})
		return a.Value, err
	case "write":
		_, err := c.ask(op, "POST", "/v1/put", object{"key": op.Key, "value": op.Value})
		return op.Value, err
	case "cas":
		var pair [2]json.RawMessage
		json.Unmarshal(op.Value, &pair)
		_, err := c.ask(op, "POST", "/v1/cas", object{"key": op.Key, "old": pair[0], "value": pair[1]})
		return op.Value, err
	case "acquire", "renew", "release":
		var args object
		json.Unmarshal(op.Value, &args)
		a, err := c.ask(op, "POST", "/v1/"+op.F, object{"key": op.Key, "owner": c.owner, "token": args["token"], "ttl_ms": args["ttl_ms"]})
		if op.F == "acquire" {
			return object{"token": a.Token}, err
		}
		return nil, err
	case "status":
		a, err := c.ask(op, "GET", "/status", nil)
		if a.Leader == "" {
			return object{"leader": nil, "term": a.Term}, err
		}
		return object{"leader": a.Leader, "term": a.Term}, err
	case "replica-state":
		a, err := c.ask(op, "GET", "/state", nil)
		state := object{"last token": a.LastToken}
		for key, value := range a.Data {
			state["key "+key] = value
		}
		for key, lease := range a.Locks {
			state["lock "+key] = lease
		}
		return object{"position": a.Index, "state": state}, err
	}
	return nil, Fail("unknown-function: " + op.F)
}

func main() {
	Serve([]string{"read", "write", "cas", "acquire", "renew", "release", "status", "replica-state"},
		func(nodes map[string]string) Client { return client{nodes, rand.Text()[:8]} })
}
