package kvd

import (
	"sync"
	"time"
)

const (
	maxIdle     = 1024 // Connections per address.
	idleTimeout = time.Minute
	restTime    = 5 * time.Second // From the failure of an address to its next trial.
)

// address is one IP address of an endpoint. The pool's mutex guards all but endpoint.
type address struct {
	endpoint string    // HOST:PORT as listed.
	ip       string    // "" until the first lookup.
	failed   time.Time // The last failure or trial; zero while it is healthy.
	idle     []*conn   // The most recently used one is last.
}

// pool has the health and the idle connections of all addresses.
type pool struct {
	config    *Config
	mutex     sync.Mutex
	addresses []*address // In the order of preference.
}

func newPool(config *Config, endpoints []string) *pool {
	p := &pool{config: config}
	for _, endpoint := range p.arrange(endpoints) {
		p.addresses = append(p.addresses, &address{endpoint: endpoint})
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

// pick returns the first healthy address that is not in skip, or else the one whose
// failure is oldest, and the number of candidates. With mayTry, it instead returns a
// preferred address that has rested, to one caller per restTime.
func (p *pool) pick(skip map[*address]bool, mayTry bool) (best *address, count int, isTrial bool) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, a := range p.addresses {
		if !skip[a] {
			if count++; best == nil || a.failed.Before(best.failed) {
				best = a
			}
		}
	}
	for _, a := range p.addresses {
		if !mayTry || a == best {
			break
		}
		if !skip[a] && time.Since(a.failed) > restTime {
			a.failed = time.Now()
			return a, count, true
		}
	}
	return best, count, false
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
			list = append(list, &address{endpoint: a.endpoint, ip: ip})
		}
	}
	if p.addresses = list; !contains(ips, a.ip) {
		return ips[0] // The name has lost this address.
	}
	return a.ip
}

// blame passes over an address. It also closes the idle connections, because behind a
// load balancer only a new connection reaches another node.
func (p *pool) blame(a *address, why string) {
	p.mutex.Lock()
	wasHealthy := a.failed.IsZero()
	a.failed = time.Now()
	a.closeIdle()
	p.mutex.Unlock()
	if wasHealthy {
		p.config.note("avoiding %s: %s", a.endpoint, why)
	}
}

func (p *pool) markHealthy(a *address) {
	p.mutex.Lock()
	wasHealthy := a.failed.IsZero()
	a.failed = time.Time{}
	p.mutex.Unlock()
	if !wasHealthy {
		p.config.note("%s is serving again", a.endpoint)
	}
}

// take returns an idle connection that is still open, or nil.
func (p *pool) take(a *address) *conn {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for len(a.idle) > 0 {
		last := len(a.idle) - 1
		c := a.idle[last]
		a.idle[last], a.idle = nil, a.idle[:last]
		if c.expiry.Stop() && until(c.idleSince.Add(idleTimeout)) > 0 && !c.isReadable() {
			return c
		}
		c.close()
	}
	return nil
}

func (p *pool) put(a *address, c *conn) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for len(a.idle) == maxIdle || len(a.idle) > 0 && time.Since(a.idle[0].idleSince) > idleTimeout {
		a.idle[0].close()
		a.idle[0], a.idle = nil, a.idle[1:]
	}
	c.idleSince, c.expiry = time.Now(), time.AfterFunc(idleTimeout, c.close)
	a.idle = append(a.idle, c)
}

func (p *pool) closeIdle() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, a := range p.addresses {
		a.closeIdle()
	}
}

func (a *address) closeIdle() {
	for _, c := range a.idle {
		c.expiry.Stop()
		c.close()
	}
	a.idle = nil
}
