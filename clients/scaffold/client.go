package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
)

type client struct{ nodes map[string]string }

type answer struct {
	Value    json.RawMessage
	Leader   *string
	Term     uint64
	Error    string
	Definite bool
}

// Use a new connection for each request, so that net/http never retries.
var transport = &http.Transport{DisableKeepAlives: true}

func (c client) ask(op Op, path string, body any) (answer answer, err error) {
	text, err := json.Marshal(body)
	if err != nil {
		return answer, Fail(err.Error())
	}
	ctx, cancel := op.Context()
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "POST", "http://"+c.nodes[op.Node]+path, bytes.NewReader(text))
	if err != nil {
		return answer, Fail(err.Error())
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := transport.RoundTrip(request) // does not follow redirects
	if err != nil {
		return answer, err
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(&answer)
	if answer.Definite {
		return answer, Fail(answer.Error)
	}
	if response.StatusCode != http.StatusOK {
		return answer, errors.New(response.Status + " " + answer.Error)
	}
	return answer, err
}

func (c client) Do(op Op) (any, error) {
	switch op.F {
	case "read":
		answer, err := c.ask(op, "/kv/get", map[string]any{"key": op.Key})
		return answer.Value, err
	case "write":
		_, err := c.ask(op, "/kv/put", map[string]any{"key": op.Key, "value": op.Value})
		return op.Value, err
	case "status":
		answer, err := c.ask(op, "/status", nil)
		return map[string]any{"leader": answer.Leader, "term": answer.Term}, err
	}
	return nil, Fail("unknown-function: " + op.F)
}

func main() {
	Serve([]string{"read", "write", "status"}, func(nodes map[string]string) Client { return client{nodes} })
}
