// tests/bench/go_puts.go - puts per second through the Go client, for versus.sh.
//
// The client has no option for a put that is not exactly-once. So go_puts.sh
// compiles this file together with the client's sources, as one package.
//
// Prints what kvrival -W prints: done per_s p50_ms p99_ms p99.9_ms max_ms failed total.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"sort"
	"sync"
	"time"
)

// putLoad is a closed loop of puts to uniform keys.
type putLoad struct {
	client           *Client
	keys             int
	value            string
	countFrom, endAt time.Time

	mutex         sync.Mutex
	latencies     []time.Duration // Of the successful puts that began after the warm-up.
	failed, total int
}

func (l *putLoad) run(random *rand.Rand) {
	for began := time.Now(); began.Before(l.endAt); began = time.Now() {
		key := fmt.Sprintf("bench/%010d", random.Intn(l.keys))
		_, err := l.client.Put(context.Background(), key, l.value)
		l.record(began, time.Since(began), err)
	}
}

func (l *putLoad) record(began time.Time, latency time.Duration, err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if err != nil {
		if l.failed++; l.failed == 1 {
			log.Printf("the first failure: %v", err)
		}
		return
	}
	l.total++
	if !began.Before(l.countFrom) {
		l.latencies = append(l.latencies, latency)
	}
}

func (l *putLoad) print() {
	seconds, done := time.Since(l.countFrom).Seconds(), len(l.latencies)
	if done == 0 {
		log.Fatal("no put succeeded")
	}
	sort.Slice(l.latencies, func(i, j int) bool { return l.latencies[i] < l.latencies[j] })
	fmt.Printf("%d %.1f", done, float64(done)/seconds)
	for _, quantile := range []float64{0.5, 0.99, 0.999, 1} {
		fmt.Printf(" %.3f", 1000*l.latencies[int(quantile*float64(done-1))].Seconds())
	}
	fmt.Println("", l.failed, l.total)
}

func main() {
	endpoints := flag.String("e", "", "endpoints")
	goroutines := flag.Int("c", 64, "goroutines, which share one client")
	keys := flag.Int("k", 10000, "keys")
	valueBytes := flag.Int("v", 256, "bytes of a value")
	warmup := flag.Duration("w", time.Second, "warm-up")
	duration := flag.Duration("t", 5*time.Second, "duration after the warm-up")
	isOnce := flag.Bool("S", false, "write exactly once, as the client does by default")
	flag.Parse()
	if *endpoints == "" {
		log.Fatal("missing endpoints; pass -e 127.0.0.1:PORT,...")
	}

	client, err := New(Config{Endpoints: *endpoints})
	if err != nil {
		log.Fatal(err)
	}
	l := &putLoad{client: client, keys: *keys, value: string(randomBytes(*valueBytes))}
	if !*isOnce {
		delete(idemMethods, "kv.put")
	}
	l.countFrom = time.Now().Add(*warmup)
	l.endAt = l.countFrom.Add(*duration)
	var running sync.WaitGroup
	for i := 0; i < *goroutines; i++ {
		random := rand.New(rand.NewSource(l.endAt.UnixNano() + int64(i)))
		running.Add(1)
		go func() {
			defer running.Done()
			l.run(random)
		}()
	}
	running.Wait()
	l.print()
}
