// Asserts its argument, and that the garbage collector and other goroutines run while one is parked.
package main

import (
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/antithesishq/antithesis-sdk-go/assert"
)

var collections atomic.Int64

//go:noinline
func step(first *int64, a, b, c, d, e, f, g, h int64, half float64) {
	sum := a + b + c + d + e + f + g + h
	assert.Always(sum == 36 && half == 0.5, "arguments survive", nil)
	assert.Sometimes(collections.Load() > *first+10, "garbage is collected during a call", nil)
}

func main() {
	assert.Always(os.Args[1] == "true", "the start is sound", map[string]any{"language": "go"})
	go func() {
		for range time.Tick(10 * time.Millisecond) {
			runtime.GC()
			collections.Add(1)
		}
	}()
	for range time.Tick(10 * time.Millisecond) {
		before := collections.Load()
		step(&before, 1, 2, 3, 4, 5, 6, 7, 8, 0.5)
	}
}
