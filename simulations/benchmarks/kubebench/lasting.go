package main

import (
	"flag"
	"time"
)

var fFor = flag.Duration("for", 0, "get/update/patch/apply: run for this long, in place of -n requests")

// workersFor is like workers, but runs for the time that -for gives.
func workersFor(_, c int, f func(w, i int)) time.Duration {
	end := time.Now().Add(*fFor)
	return workers(c, c, func(w, _ int) {
		for i := w; time.Now().Before(end); i += c {
			f(w, i)
		}
	})
}
