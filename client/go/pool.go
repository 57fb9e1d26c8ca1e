package kvd

import (
	"sort"
	"sync"
	"time"
)

const (
	idleTimeout = time.Minute // Firewalls and load balancers drop idle connections without notice.
	idleKept    = 8           // Per address. Further connections close after surplusTime.
	surplusTime = 3 * time.Second
	quietTime   = 2 * time.Second // An address that has not responded for this long may be down.
	logTime     = 30 * time.Second

	spreadLeaders = "0" // In the header Kvd-Leader.

	spareBurst, spareTime = 8, time.Second // The rate of new connections for requests that a node has declined.
)

// address is one IP address of an endpoint. The pool's mutex guards all but endpoint and greeting.
type address struct {
	endpoint   string        // HOST:PORT as listed.
	ip         string        // "" until the first lookup.
	failed     time.Time     // The last failure or probe; zero while it is healthy.
	idle       []*conn       // The last one is used next.
	isTrimming bool          // A timer will call trim.
	cluster    string        // The field for its requests; "" until it has answered hello.
	place      int           // Of its endpoint in the first order.
	leader     string        // The header Kvd-Leader of the last result from here.
	greeting   chan struct{} // Is full while an attempt identifies the node.

	responded, spareAt, logged time.Time
	isUnlogged                 bool // It is avoided, but the log does not say so.
}

func newAddress(endpoint, ip string, place int) *address {
	return &address{endpoint: endpoint, place: place, ip: ip, greeting: make(chan struct{}, 1)}
}

func (a *address) isQuiet() bool { return time.Since(a.responded) > quietTime }

// precedes prefers the oldest failure. But a failed address that still responds may lack only one group.
func (a *address) precedes(b *address) bool {
	isDown, isOtherDown := !a.failed.IsZero() && a.isQuiet(), !b.failed.IsZero() && b.isQuiet()
	if isDown != isOtherDown {
		return isOtherDown
	}
	return a.failed.Before(b.failed)
}

// pool has the health and the idle connections of all addresses.
type pool struct {
	config    *Config
	mutex     sync.Mutex
	addresses []*address // In the order of preference.
}

func newPool(config *Config, endpoints []string) *pool {
	p := &pool{config: config}
	for place, endpoint := range p.arrange(endpoints) {
		p.addresses = append(p.addresses, newAddress(endpoint, "", place))
	}
	return p
}

// arrange returns a copy of the list, which is shuffled unless the client is Ordered.
func (p *pool) arrange(list []string) []string {
	list = append([]string{}, list...)
	for i := len(list) - 1; i > 0 && !p.config.Ordered; i-- {
		j := randomBelow(i + 1)
		list[i], list[j] = list[j], list[i]
	}
	return list
}

// pick returns the first healthy address that is not in skip, or else the one that
// precedes the others, and the number of candidates. It instead returns a preferred address
// whose last failure or probe is older than rest.
func (p *pool) pick(skip map[*address]bool, rest time.Duration) (best *address, count int, isProbe bool) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, a := range p.addresses {
		if !skip[a] {
			count++
			if best == nil || a.precedes(best) {
				best = a
			}
		}
	}
	for _, a := range p.addresses {
		if a == best {
			break
		}
		if !skip[a] && time.Since(a.failed) > rest {
			a.failed = time.Now()
			return a, count, true
		}
	}
	return best, count, false
}

func (p *pool) size() int {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return len(p.addresses)
}

// resolved records the IP addresses of a's endpoint, and returns the one to dial for a.
func (p *pool) resolved(a *address, ips []string) string {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	known := map[string]bool{}
	for _, other := range p.addresses {
		if other.endpoint == a.endpoint {
			known[other.ip] = true
		}
	}
	var added []string
	for _, ip := range p.arrange(ips) {
		if !known[ip] {
			known[ip], added = true, append(added, ip)
		}
	}
	var list []*address
	for _, other := range p.addresses {
		if other != a {
			list = append(list, other)
			continue
		}
		if !contains(ips, a.ip) && len(added) > 0 {
			a.ip, added = added[0], added[1:]
		}
		if contains(ips, a.ip) {
			list = append(list, a)
		}
		for _, ip := range added {
			list = append(list, newAddress(a.endpoint, ip, a.place))
		}
	}
	p.addresses = list
	if !contains(ips, a.ip) {
		return ips[0] // The name has lost this address.
	}
	return a.ip
}

func (p *pool) identity(a *address) string {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return a.cluster
}

func (p *pool) identify(a *address, cluster string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	a.cluster = cluster
}

// blame passes over an address. It also closes the idle connections, because behind a
// load balancer only a new connection reaches another node.
func (p *pool) blame(a *address, why string) {
	p.mutex.Lock()
	isNews := a.avoid(true)
	p.mutex.Unlock()
	p.closeIdle(a)
	if isNews {
		p.config.note("avoiding %s: %s", a.endpoint, why)
	}
}

// demote prefers the other addresses. This one may serve other groups, so it keeps its connections.
func (p *pool) demote(a *address, why string) {
	p.mutex.Lock()
	isNews := a.avoid(time.Since(a.logged) > logTime) // In an even split, the preference changes with each group.
	p.mutex.Unlock()
	if isNews {
		p.config.note("avoiding %s: %s", a.endpoint, why)
	}
}

// avoid reports whether its caller must log the failure. It needs the mutex.
func (a *address) avoid(mayLog bool) bool {
	wasLogged := !a.failed.IsZero() && !a.isUnlogged
	a.failed, a.isUnlogged = time.Now(), !wasLogged && !mayLog
	if wasLogged || !mayLog {
		return false
	}
	a.logged = a.failed
	return true
}

func (p *pool) markHealthy(a *address, sent time.Time) {
	p.mutex.Lock()
	isNews := false
	if !a.failed.IsZero() && !sent.Before(a.failed) {
		isNews, a.failed = !a.isUnlogged, time.Time{}
	}
	p.mutex.Unlock()
	if isNews {
		p.config.note("%s is serving again", a.endpoint)
	}
}

// noteLeader looks for another node that leads all groups at the next address that has not named it too.
func (p *pool) noteLeader(source *address, leader string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	wasSpread := source.leader == spreadLeaders
	source.leader = leader
	if leader == "" || p.config.Ordered || leader == spreadLeaders && wasSpread {
		return
	}
	if leader == spreadLeaders { // The clients spread too, by returning to their own random order.
		for _, a := range p.addresses {
			a.leader = leader
		}
		sort.SliceStable(p.addresses, func(i, j int) bool { return p.addresses[i].place < p.addresses[j].place })
		return
	}
	isAfterSource := false
	for i, a := range p.addresses {
		if isAfterSource && a.leader != leader {
			p.promote(i)
			return
		}
		if !isAfterSource && a.failed.IsZero() {
			if a != source { // Another address is preferred already.
				return
			}
			isAfterSource = true
		}
	}
}

// promote puts an address first. It may be silent, so it counts as having failed long ago: the next
// request probes it. It needs the mutex.
func (p *pool) promote(index int) {
	a := p.addresses[index]
	if a.failed.IsZero() {
		a.failed, a.isUnlogged = time.Now().Add(-time.Hour), true
	}
	copy(p.addresses[1:index+1], p.addresses[:index])
	p.addresses[0] = a
}

func (p *pool) noteResponse(a *address) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	a.responded = time.Now()
}

func (p *pool) isQuiet(a *address) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return a.isQuiet()
}

// useSpare reports whether a declined request may open a connection only to find out what
// answers. The new connection replaces the least useful idle one, but a few stay for the other
// side of a split.
func (p *pool) useSpare(a *address) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if time.Until(a.spareAt) > 0 {
		return false
	}
	if earliest := time.Now().Add(-(spareBurst - 1) * spareTime); a.spareAt.Before(earliest) {
		a.spareAt = earliest
	}
	a.spareAt = a.spareAt.Add(spareTime)
	if len(a.idle) >= idleKept {
		a.idle[0].close()
		a.idle[0], a.idle = nil, a.idle[1:]
	}
	return true
}

// take returns an idle connection that is still open, or nil.
func (p *pool) take(a *address) *conn {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for len(a.idle) > 0 {
		last := len(a.idle) - 1
		c := a.idle[last]
		a.idle[last], a.idle = nil, a.idle[:last]
		if until(c.idleSince.Add(idleTimeout)) > 0 && !c.isReadable() {
			return c
		}
		c.close()
	}
	return nil
}

func (p *pool) put(a *address, c *conn, hasDeclined bool) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	c.idleSince = time.Now()
	if hasDeclined { // Behind a load balancer, the other connections may lead to other nodes.
		a.idle = append([]*conn{c}, a.idle...)
	} else {
		a.idle = append(a.idle, c)
	}
	if !a.isTrimming {
		p.trim(a)
	}
}

// trim closes the expired idle connections, now and while any remain. It needs the mutex.
func (p *pool) trim(a *address) {
	var kept []*conn
	for i, c := range a.idle {
		age, others := time.Since(c.idleSince), len(kept)+len(a.idle)-i-1
		if age < surplusTime || age < idleTimeout && others < idleKept {
			kept = append(kept, c)
		} else {
			c.close()
		}
	}
	a.idle = kept
	a.isTrimming = len(a.idle) > 0
	if a.isTrimming {
		time.AfterFunc(surplusTime/3, func() {
			p.mutex.Lock()
			defer p.mutex.Unlock()
			p.trim(a)
		})
	}
}

// closeIdle closes the idle connections of an address, or with nil of all.
func (p *pool) closeIdle(only *address) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, a := range p.addresses {
		if only == nil || only == a {
			for _, c := range a.idle {
				c.close()
			}
			a.idle = nil
		}
	}
}
