package kvd

import (
	"encoding/hex"
	"encoding/json"
	"strings"
	"sync"
	"time"
)

// This file has the option stamp, by which a group refuses a late copy of a write. See
// docs/failover.md ("Stamps").

const (
	slotCount   = 16384
	stampWindow = 5 * time.Minute // How long a stamp is accepted; the default of idem_ttl_ms.
)

// groupTime is a group's time in ms at the sending of a request. Counting from there makes
// a stamp the group's time at the arrival of its write.
type groupTime struct {
	ms   int64
	sent time.Time
}

func (t *groupTime) now() int64 { return t.ms + time.Since(t.sent).Milliseconds() }

// groupTimes has what a client knows about the times of the groups.
type groupTimes struct {
	mutex    sync.Mutex
	latest   *groupTime // For the slots without their own; nil until a node has stated a time.
	bySlot   map[int]*groupTime
	stampMin int64 // A group refuses a stamp from before its bootstrap.
}

func (g *groupTimes) start(t *groupTime, stampMin int64) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if g.latest == nil {
		g.latest, g.stampMin = t, stampMin
	}
}

func (g *groupTimes) find(p params) (t *groupTime, stampMin int64) {
	g.mutex.Lock()
	t, stampMin, hasSlots := g.latest, g.stampMin, g.bySlot != nil
	g.mutex.Unlock()
	if !hasSlots {
		return t, stampMin
	}
	slot := slotOf(p.firstKey())
	g.mutex.Lock()
	defer g.mutex.Unlock()
	return firstOf(g.bySlot[slot], t), stampMin
}

// correct sets the time of slot, and of the other slots of its group, which are the bits of others.
func (g *groupTimes) correct(t *groupTime, slot int, others []byte, isYounger bool) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if isYounger {
		g.stampMin = t.ms
	}
	if g.bySlot == nil {
		g.bySlot = map[int]*groupTime{}
	}
	g.latest, g.bySlot[slot] = t, t
	for i := 0; i < slotCount && i/8 < len(others); i++ {
		if others[i/8]>>(i%8)&1 != 0 {
			g.bySlot[i] = t
		}
	}
}

// stamp is the stamp of one write.
type stamp struct {
	times  *groupTimes
	params params
	ttl    time.Duration

	mutex sync.Mutex
	value int64
	told  *groupTime // By a refusal of this write.
}

func newStamp(times *groupTimes, p params) *stamp {
	s := &stamp{times: times, params: p, ttl: stampWindow}
	if p["idem_ttl_ms"] != nil {
		s.ttl = durationOf(p["idem_ttl_ms"])
	}
	return s
}

// assign gives every attempt the same stamp until replace. A hello has stated the time before.
func (s *stamp) assign(a *attempt) int64 {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.value == 0 {
		s.value = s.choose()
	}
	a.stamp.Store(s.value)
	return s.value
}

func (s *stamp) choose() int64 {
	t, stampMin := s.times.find(s.params)
	t = firstOf(s.told, t)
	// A write that repeats an earlier call does not extend the time for which its result is kept.
	// With a current stamp, a copy would still be accepted after that result has expired.
	now := t.now()
	value := now - (s.ttl - stampWindow).Milliseconds()
	if value < stampMin {
		value = stampMin
	}
	if value > now {
		return now
	}
	return value
}

func (s *stamp) noteRefusal(a *attempt) {
	refused, t := a.stamp.Load(), &groupTime{a.detail.Stamp, a.sent()}
	isYounger := refused <= t.ms && t.ms <= refused+s.ttl.Milliseconds() // It was neither ahead nor too old.
	others, _ := hex.DecodeString(a.detail.Slots)
	s.times.correct(t, slotOf(s.params.firstKey()), others, isYounger)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.told = t
}

// replace makes the next attempt choose a new stamp, unless an open one has the current stamp.
func (s *stamp) replace(open []*attempt) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, a := range open {
		if a.stamp.Load() != 0 {
			return false
		}
	}
	s.value = 0
	return true
}

// slotOf is the CRC16/XMODEM of a key or its {tag}.
func slotOf(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, isClosed := strings.Cut(rest, "}"); isClosed && tag != "" {
		key = tag
	}
	var crc uint16
	for i := 0; i < len(key); i++ {
		crc ^= uint16(key[i]) << 8
		for bit := 0; bit < 8; bit++ {
			crc = crc<<1 ^ (crc>>15)*0x1021
		}
	}
	return int(crc) % slotCount
}

// decode converts a parameter of any type. A malformed one leaves out unchanged; the node refuses it.
func (p params) decode(name string, out any) {
	if p[name] == nil {
		return
	}
	if text, err := json.Marshal(p[name]); err == nil {
		_ = json.Unmarshal(text, out)
	}
}

// entries returns the comparisons or operations in a list of a transaction.
func (p params) entries(name string) (list [][]json.RawMessage) {
	p.decode(name, &list)
	return list
}

// firstKey returns the first key, prefix or lock name of a request, or "".
func (p params) firstKey() string {
	key, isOwn := p["key"].(data)
	if isOwn {
		return string(key)
	}
	for _, name := range []string{"compare", "then", "else"} {
		if list := p.entries(name); len(list) > 0 && len(list[0]) > 1 {
			_ = json.Unmarshal(list[0][1], &key)
			return string(key)
		}
	}
	for _, name := range []string{"key", "prefix", "name", "begin"} {
		if p.decode(name, &key); key != "" {
			break
		}
	}
	return string(key)
}

// hasWrites reports whether a transaction has an operation that writes.
func (p params) hasWrites() bool { return p.hasOperation(false) }

// hasReads reports whether a transaction has an operation that reads.
func (p params) hasReads() bool { return p.hasOperation(true) }

func (p params) hasOperation(reads bool) bool {
	return p.listHasOperation("then", reads) || p.listHasOperation("else", reads)
}

func (p params) listHasOperation(name string, reads bool) bool {
	if ops, isOwn := p[name].([]Op); isOwn { // Only the parameters of Call need a conversion.
		for _, op := range ops {
			if op.writes() != reads {
				return true
			}
		}
		return false
	}
	for _, op := range p.entries(name) {
		if len(op) > 0 && reads == (string(op[0]) == `"get"` || string(op[0]) == `"range"`) {
			return true
		}
	}
	return false
}
