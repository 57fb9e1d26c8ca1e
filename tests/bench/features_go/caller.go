package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"time"
)

const (
	ttl           = time.Hour // No key expires while later rows run.
	lockTTL       = 10 * time.Second
	insertPercent = 5
	scatter       = 4294967311 // A prime, which spreads the popular keys of YCSB.
)

type visitor func(key, value string)

// store is one system's client. A failed request ends the program.
type store interface {
	get(key string) string
	getMany(keys []string, each visitor)
	// scan reads [begin, end). A limit of 0 is none.
	scan(begin, end string, limit int, each visitor)
	snapshot(begin, end string, each visitor)
	count(begin, end string) int
	put(key, value string)
	putTTL(key, value string)
	putMany(keys []string, value string)
	// update reads the keys, and replaces each value unless a key has changed meanwhile.
	update(keys []string, change func(value string) string)
	delete(key string) bool
	cas(key, expected, value string) bool
	incr(key string) int
	// locker returns a function that acquires and releases the lock.
	locker(name string) func()
	// watcher returns a function that waits for the key's next value.
	watcher(key string) func() string
}

var stores = map[string]func(ctx context.Context, endpoints string) store{"kvd": openKvd}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// caller chooses the operations of one goroutine, and checks their results.
type caller struct {
	*load
	random  *rand.Rand
	step    func()
	done    int
	inserts []time.Duration
}

func (c *caller) expect(isRight bool) {
	if !isRight {
		log.Fatalf("%s returned a wrong result", c.operation)
	}
}

// read expects the function to visit count keys from the given one on.
func (c *caller) read(first, count int, function func(each visitor)) {
	keys := c.keys[first : first+count]
	function(func(key, value string) {
		c.expect(len(keys) > 0 && key == keys[0] && len(value) == len(c.value))
		keys = keys[1:]
	})
	c.expect(len(keys) == 0)
}

// first returns the number of a random key that enough keys follow.
func (c *caller) first() int { return c.random.Intn(len(c.keys) - c.count) }

func (c *caller) ycsbE() {
	keys := len(c.keys) - 1
	if c.random.Intn(100) < insertPercent {
		began := time.Now()
		c.store.put(c.key(keys+c.random.Intn(1e9)), c.value)
		c.inserts = append(c.inserts, time.Since(began))
		return
	}
	rank := int(math.Pow(float64(keys), c.random.Float64()))
	first, count := rank*scatter%(keys-c.count), 1+c.random.Intn(c.count)
	c.read(first, count, func(each visitor) { c.store.scan(c.keys[first], c.prefix+":", count, each) })
}

func newCaller(l *load, id int, random *rand.Rand) *caller {
	c := &caller{load: l, random: random}
	s, own := l.store, fmt.Sprintf("own/%d/%d", os.Getpid(), id)
	values := [2]string{l.value, "w" + l.value[1:]}
	switch l.operation {
	case "get":
		c.step = func() { c.expect(len(s.get(l.keys[c.first()])) == len(l.value)) }
	case "multi-get":
		c.step = func() {
			first := c.first()
			c.read(first, l.count, func(each visitor) { s.getMany(l.keys[first:first+l.count], each) })
		}
	case "range":
		c.step = func() {
			first := c.first()
			c.read(first, l.count, func(each visitor) { s.scan(l.keys[first], l.keys[first+l.count], 0, each) })
		}
	case "snapshot":
		c.step = func() {
			first := c.first()
			c.read(first, l.count, func(each visitor) { s.snapshot(l.keys[first], l.keys[first+l.count], each) })
		}
	case "count":
		c.step = func() {
			first := c.first()
			c.expect(s.count(l.keys[first], l.keys[first+l.count]) == l.count)
		}
	case "ycsb-e":
		c.step = c.ycsbE
	case "put":
		c.step = func() { s.put(l.keys[c.first()], l.value) }
	case "put-ttl":
		c.step = func() { s.putTTL(own, l.value) }
	case "put-delete":
		c.step = func() {
			s.put(own, l.value)
			c.expect(s.delete(own))
		}
	case "cas":
		s.put(own, values[0])
		c.step = func() {
			c.expect(s.cas(own, values[0], values[1]))
			values[0], values[1] = values[1], values[0]
		}
	case "incr":
		sum := s.incr(own)
		c.step = func() {
			sum++
			c.expect(s.incr(own) == sum)
		}
	case "txn":
		c.step = func() { s.putMany(l.keys[id*l.count:(id+1)*l.count], l.value) }
	case "txn-same":
		c.step = func() { s.putMany(l.keys[:l.count], l.value) }
	case "update":
		c.step = func() {
			s.update(l.keys[id*l.count:(id+1)*l.count], func(value string) string {
				c.expect(len(value) == len(l.value))
				if value == values[0] {
					return values[1]
				}
				return values[0]
			})
		}
	case "lock":
		c.step = s.locker(own)
	case "watch":
		next := s.watcher(own)
		c.step = func() {
			s.put(own, values[0])
			c.expect(next() == values[0])
			values[0], values[1] = values[1], values[0]
		}
	default:
		log.Fatalf("the operation %s is unknown; see tests/bench/features.tsv", l.operation)
	}
	return c
}
