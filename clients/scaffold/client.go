package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"syscall"

	"schism"
)

type client struct {
	nodes  map[string]string
	leases map[string]map[string]any // the request that releases each held lock
}

type answer struct {
	Value, KV                     json.RawMessage
	Leader                        *string
	Term, Applied, Session, Token uint64
	Error                         string
	Definite                      bool
}

// Use a new connection for each request, so that net/http never retries.
var transport = &http.Transport{DisableKeepAlives: true}

func (c client) ask(op schism.Op, path string, body any) (answer answer, err error) {
	text, err := json.Marshal(body)
	if err != nil {
		return answer, schism.Fail(err.Error())
	}
	ctx, cancel := op.Context()
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "POST", "http://"+c.nodes[op.Node]+path, bytes.NewReader(text))
	if err != nil {
		return answer, schism.Fail(err.Error())
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := transport.RoundTrip(request) // does not follow redirects
	if errors.Is(err, syscall.ECONNREFUSED) {
		return answer, schism.Fail("unreachable")
	} else if err != nil {
		return answer, err
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(&answer)
	if op.F != "acquire" && (answer.Error == "no-session" || answer.Error == "not-holder") {
		return answer, schism.Fail("not-held")
	}
	if answer.Definite {
		return answer, schism.Fail(answer.Error)
	}
	if response.StatusCode != http.StatusOK {
		return answer, errors.New(response.Status + " " + answer.Error)
	}
	op.ServedBy(op.Node, "") // reports then name the server that answered
	return answer, err
}

func (c client) Do(op schism.Op) (any, error) {
	switch op.F {
	case "read":
		answer, err := c.ask(op, "/kv/get", map[string]any{"key": op.Key})
		return answer.Value, err
	case "write":
		_, err := c.ask(op, "/kv/put", map[string]any{"key": op.Key, "value": op.Value})
		return op.Value, err
	case "cas":
		var pair [2]json.RawMessage
		if err := json.Unmarshal(op.Value, &pair); err != nil {
			return nil, schism.Fail("bad-argument")
		}
		_, err := c.ask(op, "/kv/cas", map[string]any{"key": op.Key, "old": pair[0], "new": pair[1]})
		return op.Value, err
	case "acquire":
		opened, err := c.ask(op, "/session/open", op.Value) // {"ttl_ms": ...}
		if err != nil {
			return nil, err
		}
		lease := map[string]any{"key": op.Key, "session": opened.Session}
		grant, err := c.ask(op, "/lock/acquire", lease)
		if err == nil {
			lease["token"], c.leases[op.Key] = grant.Token, lease
		}
		return map[string]any{"token": grant.Token}, err
	case "renew", "release":
		lease, ok := c.leases[op.Key]
		if !ok {
			return nil, schism.Fail("not-held")
		}
		if op.F == "renew" {
			_, err := c.ask(op, "/session/renew", map[string]any{"session": lease["session"]})
			return nil, err
		}
		_, err := c.ask(op, "/lock/release", lease)
		if err == nil {
			delete(c.leases, op.Key)
		}
		return nil, err
	case "replica-state":
		answer, err := c.ask(op, "/dump", nil)
		return map[string]any{"position": answer.Applied, "state": answer.KV}, err
	case "status":
		answer, err := c.ask(op, "/status", nil)
		return map[string]any{"leader": answer.Leader, "term": answer.Term}, err
	}
	return nil, schism.Fail("unknown-function: " + op.F)
}

func main() {
	can := []string{"read", "write", "cas", "acquire", "renew", "release", "status", "replica-state"}
	schism.Serve(can, func(nodes map[string]string) schism.Client {
		return client{nodes, map[string]map[string]any{}}
	})
}
