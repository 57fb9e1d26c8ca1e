// The load of tests/bench/features.sh through the Go clients of kvd and etcd.
//
// The first argument is kvd or etcd; features.sh describes the others and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const patience = time.Minute // After the time of the run.

// load is a closed loop. All callers share one client.
type load struct {
	store     store
	operation string
	count     int // The keys of one operation.
	prefix    string
	keys      []string
	value     string
}

// phase is the result of running all callers for some time.
type phase struct {
	operations int
	elapsed    time.Duration
	cpu        time.Duration
	inserts    []time.Duration // Their latencies, in ascending order.
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func run(callers []*caller, duration time.Duration) (p phase) {
	var running sync.WaitGroup
	began, cpu := time.Now(), cpuTime()
	for _, c := range callers {
		running.Add(1)
		go func(c *caller) {
			defer running.Done()
			for c.done, c.inserts = 0, nil; c.done == 0 || time.Since(began) < duration; c.done++ {
				c.step()
			}
		}(c)
	}
	running.Wait()
	p.elapsed, p.cpu = time.Since(began), cpuTime()-cpu
	for _, c := range callers {
		p.operations += c.done
		p.inserts = append(p.inserts, c.inserts...)
	}
	sort.Slice(p.inserts, func(i, j int) bool { return p.inserts[i] < p.inserts[j] })
	return p
}

func (p phase) insertMilliseconds(quantile float64) float64 {
	if len(p.inserts) == 0 {
		return 0
	}
	return 1000 * p.inserts[int(quantile*float64(len(p.inserts)-1))].Seconds()
}

func (l *load) key(number int) string { return fmt.Sprintf("%s%010d", l.prefix, number) }

// fill writes the data set, in transactions that both stores accept.
func (l *load) fill() {
	batch := 1 + 100000/(len(l.value)+1000)
	for rest := l.keys[:len(l.keys)-1]; len(rest) > 0; rest = rest[batch:] {
		if batch > len(rest) {
			batch = len(rest)
		}
		l.store.putMany(rest[:batch], l.value)
	}
}

func number(text string) float64 {
	value, err := strconv.ParseFloat(text, 64)
	check(err)
	return value
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 10 || stores[os.Args[1]] == nil {
		log.Fatal("wrong arguments; run: make bench-features")
	}
	args := os.Args[2:]
	duration := time.Duration(number(args[7]) * float64(time.Second))
	time.AfterFunc(2*duration+patience, func() { log.Fatal("a response or an event is missing") })
	l := &load{store: stores[os.Args[1]](context.Background(), args[0]), operation: args[1], count: int(number(args[2])),
		prefix: args[4], value: strings.Repeat("v", int(number(args[6])))}
	// The last key only ends ranges.
	for i := 0; i <= int(number(args[5])); i++ {
		l.keys = append(l.keys, l.key(i))
	}
	if l.operation == "fill" {
		l.fill()
		return
	}
	callers := make([]*caller, int(number(args[3])))
	for id := range callers {
		callers[id] = newCaller(l, id, rand.New(rand.NewSource(time.Now().UnixNano())))
	}
	warmup := run(callers, duration/4)
	p := run(callers, duration)
	fmt.Printf("%.2f %.2f %d %.3f %.3f\n", float64(p.operations)/p.elapsed.Seconds(),
		1e6*p.cpu.Seconds()/float64(p.operations), warmup.operations+p.operations,
		p.insertMilliseconds(0.5), p.insertMilliseconds(0.99))
}
