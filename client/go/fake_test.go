package kvd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// These tests use fake nodes, for what the conformance test cannot arrange.

const (
	granted  = `{"acquired":true,"token":7}`
	fakeTime = 1e12 // The time in hello.
)

var (
	ctx       = context.Background()
	suspended atomic.Int64 // The wall clock is this far ahead of the monotonic one.
)

func init() {
	wallClock = func() time.Time { return time.Now().Add(time.Duration(suspended.Load())) }
	greetingTime = time.Minute
}

func suspend(t *testing.T, d time.Duration) {
	suspended.Store(int64(d))
	t.Cleanup(func() { suspended.Store(0) })
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func want(t *testing.T, got, wanted any) {
	t.Helper()
	err, _ := got.(error)
	if target, _ := wanted.(error); got != wanted && (target == nil || !errors.Is(err, target)) {
		t.Errorf("got %v, want %v", got, wanted)
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(ctx, d)
	t.Cleanup(cancel)
	return ctx
}

func parallel(count int, each func(int)) {
	var all sync.WaitGroup
	for i := 0; i < count; i++ {
		all.Add(1)
		go func(i int) { defer all.Done(); each(i) }(i)
	}
	all.Wait()
}

type lines chan string

func (l lines) Printf(format string, args ...any) {
	select {
	case l <- fmt.Sprintf(format, args...):
	default:
	}
}

func awaitLog(t *testing.T, c *Client, text string) {
	t.Helper()
	for end := within(t, 30*time.Second); ; {
		select {
		case line := <-c.config.Logger.(lines):
			if strings.Contains(line, text) {
				return
			}
		case <-end.Done():
			t.Fatalf("%q was not logged", text)
		}
	}
}

// A node returns a status and a body. With status 0, it stays silent.
type node func(method string, p params) (int, string)

func silent(string, params) (int, string) { return 0, "" }

func serving(method string, _ params) (int, string) {
	if method == "lock.acquire" {
		return 200, granted
	}
	return 200, "{}"
}

func refuse(status int, code, message string) (int, string) {
	return status, fmt.Sprintf(`{"error":%q,"message":%q,"outcome":"not_done"}`, code, message)
}

// asResult adds the fields that every result of a node has, unless the body is no JSON object.
func asResult(body string) string {
	fields := map[string]json.RawMessage{"at": []byte("{}"), "pos": []byte(`""`), "events": []byte("[]")}
	if json.Unmarshal([]byte(body), &fields) != nil {
		return body
	}
	return string(must(json.Marshal(fields)))
}

func (n node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := params{"peer": r.RemoteAddr}
	_, p["secret"], _ = r.BasicAuth()
	_ = json.NewDecoder(r.Body).Decode(&p)
	if r.URL.Path == "/v1/hello" {
		fmt.Fprintf(w, `{"server":"kvd","cluster":"1","token":"t","time":%d,"stamp_min":0,"fail_fast":true}`, int64(fakeTime))
	} else if status, body := n(strings.TrimPrefix(r.URL.Path, "/v1/"), p); status != 0 {
		if status == 200 {
			body = asResult(body)
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	} else {
		<-r.Context().Done()
	}
}

func fake(t *testing.T, nodes ...node) *Client {
	var endpoints []string
	for _, n := range nodes {
		server := httptest.NewServer(n)
		t.Cleanup(server.Close)
		endpoints = append(endpoints, server.Listener.Addr().String())
	}
	return must(New(Config{Endpoints: strings.Join(endpoints, ","), Timeout: time.Minute, Ordered: true, Logger: make(lines, 100)}))
}

func put(ctx context.Context, c *Client) error {
	_, err := c.Put(ctx, "k", "v")
	return err
}

func TestReleasedTypesStayUsable(t *testing.T) {
	_ = map[any]bool{Config{}: true, Client{}: true, Event{}: true, Item{}: true, Error{}: true, Lock{}: true}
	var _ func(*Client, context.Context, string, string) (*Watch, error) = (*Client).WatchPrefix
	var _ func(*Client, context.Context, string, func(map[string]string) error) error = (*Client).Follow
	var _ func(string, string, *Lease) Op = OpPutLeased
}

func TestSlowAttemptSucceedsAfterTheNextHasStarted(t *testing.T) {
	t.Parallel()
	asked, tell := context.WithCancel(ctx)
	c := fake(t, func(string, params) (int, string) { <-asked.Done(); return 200, "{}" },
		func(string, params) (int, string) { tell(); return 0, "" })
	want(t, put(within(t, 3*time.Second), c), nil)
	tell()
}

func TestRefusalBesideAnOpenAttemptIsUnknown(t *testing.T) {
	t.Parallel()
	c := fake(t, silent, func(string, params) (int, string) { return refuse(409, "FENCED", "") })
	want(t, put(within(t, 3*time.Second), c), ErrUnknown)
}

func TestOnlyAFinalErrorIsTheOutcomeOfAnEarlierAttempt(t *testing.T) {
	for final, outcome := range map[bool]error{true: ErrNotApplied, false: ErrUnknown} {
		body := fmt.Sprintf(`{"error":"BAD_REQUEST","message":"","outcome":"not_done","final":%t}`, final)
		truncated := func(string, params) (int, string) { return 200, "{" }
		want(t, put(ctx, fake(t, truncated, func(string, params) (int, string) { return 400, body })), outcome)
	}
}

func TestWriteWhoseValuesAreLostIsUnknownAndNotRetried(t *testing.T) {
	for _, row := range []struct {
		method  string
		status  int
		body    string
		outcome error
	}{
		{"kv.txn", 500, `{"error":"UNKNOWN","message":"","outcome":"unknown","final":true}`, ErrUnknown},
		{"kv.getset", 200, `{"repeated":true,"found":false,"value":null}`, nil},
	} {
		row := row
		var count atomic.Int64
		c := fake(t, func(string, params) (int, string) { count.Add(1); return row.status, row.body })
		want(t, c.Call(ctx, row.method, params{"then": [][]any{{"del", "k"}}}, nil), row.outcome)
		want(t, count.Load(), int64(1))
	}
}

func TestCallersIdemLastsADay(t *testing.T) {
	seen := make(chan any, 3)
	c := fake(t, func(_ string, p params) (int, string) { seen <- p["idem_ttl_ms"]; return 200, "{}" })
	must(0, c.Call(ctx, "kv.incr", params{"key": "k", "idem": "order"}, nil))
	must(c.Incr(ctx, "k", 1, Idem("order")))
	must(c.Incr(ctx, "k", 1))
	want(t, [3]any{<-seen, <-seen, <-seen}, [3]any{86400e3, 86400e3, nil})
}

// The keys a and c are in one group, and b is in another one whose time is a day earlier.
func TestEachGroupRefusesOneStamp(t *testing.T) {
	refused := make(chan string, 100)
	c := fake(t, func(_ string, p params) (int, string) {
		key, timeMS, slots, bitmap := p.firstKey(), int64(fakeTime), []int{15495, 7365}, make([]byte, slotCount/8)
		if key == "b" {
			timeMS, slots = timeMS-86400e3, []int{3300}
		}
		if math.Abs(p["stamp"].(float64)-float64(timeMS)) < 300e3 {
			return 200, "{}"
		}
		for _, slot := range slots {
			bitmap[slot/8] |= 1 << (slot % 8)
		}
		refused <- key
		return 422, fmt.Sprintf(`{"error":"SESSION_EXPIRED","outcome":"not_done","stamp":%d,"slots":"%x"}`, timeMS, bitmap)
	})
	for _, key := range "ababcbc" {
		must(c.Put(ctx, string(key), ""))
	}
	want(t, len(refused), 2)
	want(t, slotOf("x{b}y"), 3300)
}

func TestCopyWithALongIdemTTLIsAcceptedForFiveMinutes(t *testing.T) {
	c := fake(t, func(_ string, p params) (int, string) {
		want(t, math.Round((fakeTime-p["stamp"].(float64))/300e3), 24*12-1.0)
		return 200, "{}"
	})
	must(c.Put(ctx, "k", "v", Idem("i")))
}

func TestAnAddressWithoutHelloGetsNoRequest(t *testing.T) {
	t.Parallel()
	bodies := []string{`{"error":"BAD_REQUEST","outcome":"not_done"}`, "not found"} // Of an old node, and of a gateway.
	parallel(len(bodies), func(i int) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			want(t, r.URL.Path, "/v1/hello")
			http.Error(w, bodies[i], http.StatusNotFound)
		}))
		defer server.Close()
		err := put(ctx, must(New(Config{Endpoints: server.Listener.Addr().String(), Timeout: time.Second, Logger: make(lines)})))
		want(t, err, ErrUnavailable)
		want(t, strings.Contains(err.Error(), "has no /v1/hello"), true)
	})
}

func TestCallersThatStartTogetherShareOneHello(t *testing.T) {
	var hellos atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/hello" {
			hellos.Add(1)
			time.Sleep(10 * time.Millisecond)
		}
		node(serving).ServeHTTP(w, r)
	}))
	defer server.Close()
	c := must(New(Config{Endpoints: server.Listener.Addr().String(), Timeout: time.Minute}))
	parallel(10, func(int) { want(t, put(ctx, c), nil) })
	want(t, hellos.Load(), int64(1))
}

func TestLockWaitDividesItsContext(t *testing.T) {
	t.Parallel()
	want(t, must(fake(t, silent, serving).Lock(within(t, 3*time.Second), "l", time.Hour)).Release(), nil)
}

func TestShortWaitsOfAWatchLeaveASilentNode(t *testing.T) {
	t.Parallel()
	c := fake(t, silent, func(string, params) (int, string) { return 200, `{"events":[{"type":"put"}]}` })
	w, err := &Watch{client: c, keys: params{}}, context.DeadlineExceeded
	c.config.Timeout = 3 * time.Second
	for i := 0; i < 100 && err != nil; i++ {
		_, err = w.Next(within(t, 200*time.Millisecond))
	}
	want(t, err, nil)
}

func TestCancelAndBusyBlameNoAddress(t *testing.T) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := fake(t, func(string, params) (int, string) { return refuse(429, "BUSY", "overload") },
		func(string, params) (int, string) { cancel(); return 0, "" })
	want(t, put(ctx, c), context.Canceled)
	want(t, len(c.config.Logger.(lines)), 0)
	want(t, put(ctx, c), ErrNotApplied)
}

func TestRestedAddressIsUsedAgain(t *testing.T) {
	c := fake(t, serving, serving)
	c.pool.addresses[0].failed = time.Now().Add(-2 * restTime)
	_, _, isProbe := c.pool.pick(nil, restTime)
	_, _, isSecondProbe := c.pool.pick(nil, restTime)
	want(t, isProbe && !isSecondProbe, true)
	for i := 0; i < 100 && !c.pool.addresses[0].failed.IsZero(); i++ {
		c.pool.addresses[0].failed = time.Now().Add(-2 * restTime)
		want(t, put(ctx, c), nil)
	}
	awaitLog(t, c, "serving again")
}

func TestWatchReturnsToARestedAddress(t *testing.T) {
	c := fake(t, func(_ string, p params) (int, string) { want(t, p["wait_ms"], 1.0); return 200, "{}" }, silent)
	c.pool.addresses[0].failed = time.Now().Add(-5 * restTime)
	want(t, (&Watch{client: c, keys: params{}}).advance(ctx), nil)
	awaitLog(t, c, "serving again")
}

func TestFieldsOfErrorsNeedNoWording(t *testing.T) {
	later := time.Now().Add(time.Hour).UnixMicro()
	c := fake(t, func(_ string, p params) (int, string) {
		if int64(p["attempt"].(float64)) <= later {
			return 422, fmt.Sprintf(`{"error":"SESSION_EXPIRED","message":"","outcome":"not_done","attempt":%d}`, later)
		}
		return 200, granted
	})
	want(t, c.Call(ctx, "lock.acquire", params{"name": "l", "owner": "me"}, nil), nil)
}

func TestOverlappingAcquireKeepsItsNumberAndItsConnection(t *testing.T) {
	t.Parallel()
	numbers := make(chan any, 9)
	c := fake(t, func(_ string, p params) (int, string) { want(t, p["attempt"], <-numbers); return 200, `{"place":1}` },
		func(_ string, p params) (int, string) {
			numbers <- p["attempt"]
			time.Sleep(200 * time.Millisecond)
			return 200, granted
		})
	var r struct{ Acquired bool }
	want(t, c.Call(within(t, 6*time.Second), "lock.acquire", params{"name": "l", "owner": "me"}, &r), nil)
	want(t, r.Acquired, true)
}

func TestLockPollGrowsUntilACommitFits(t *testing.T) {
	c := fake(t, func(_ string, p params) (int, string) {
		if p["deadline_ms"].(float64) < 15000 {
			return refuse(503, "TIMEOUT", "")
		}
		return 200, granted
	})
	want(t, must(c.Lock(within(t, time.Minute), "l", time.Hour)).Release(), nil)
}

func TestOnlyATransferThatEndsInTimeExtendsTheShare(t *testing.T) {
	zero := time.Now()
	at := func(seconds int64) time.Time { return zero.Add(time.Duration(seconds) * time.Second) }
	for _, row := range [][3]int64{{10, 3, 3}, {50, 3, 5}, {90, 3, 6}} { // Percent, the last byte, overdue.
		a := &attempt{began: zero, share: 3 * time.Second}
		a.sentAt.Store(&zero)
		a.progress.Store(&transfer{began: zero, moved: at(row[1]), count: row[0], size: 100})
		want(t, a.overdueAt(at(10)), at(row[2]))
	}
}

func TestAnEarlierTransferDelaysTheNextAttempt(t *testing.T) {
	now := time.Now()
	began := now.Add(-2 * time.Hour)
	first, second := &attempt{began: began, share: time.Hour}, &attempt{began: began}
	first.sentAt.Store(&began)
	first.progress.Store(&transfer{began: began, moved: now, count: 90, size: 100})
	r := &retry{transport: &transport{}, ctx: context.Background(), deadline: now.Add(time.Hour), open: []*attempt{first, second}, latest: second}
	want(t, r.untilNextStart() > 0, true)
}

func TestNameFollowsItsAddresses(t *testing.T) {
	p := newPool(&Config{Ordered: true}, []string{"db:1"})
	want(t, p.resolved(p.addresses[0], []string{"a", "b"}), "a")
	want(t, p.resolved(p.addresses[1], []string{"a", "b"}), "b")
	want(t, p.resolved(p.addresses[0], []string{"b", "c"}), "c")
	want(t, p.resolved(p.addresses[0], []string{"b"}), "b")
	want(t, len(p.addresses), 1)
}

func TestLookupEndsWithTheContext(t *testing.T) {
	c := fake(t, serving)
	c.lookup = func(ctx context.Context, _ string) ([]net.IPAddr, error) { <-ctx.Done(); return nil, ctx.Err() }
	err := put(within(t, 50*time.Millisecond), c)
	want(t, err, context.DeadlineExceeded)
	want(t, err, ErrNotApplied)
}

func TestBurstsReuseConnectionsUntilTheyExpire(t *testing.T) {
	const burst = 100
	var peers sync.Map
	var opened atomic.Int64
	var arrived sync.WaitGroup
	c := fake(t, func(_ string, p params) (int, string) {
		if _, isKnown := peers.LoadOrStore(p["peer"], true); !isKnown {
			opened.Add(1)
		}
		arrived.Done()
		arrived.Wait()
		return 200, "{}"
	})
	for i := 0; i < 3; i++ {
		arrived.Add(burst)
		parallel(burst, func(int) { want(t, put(ctx, c), nil) })
	}
	want(t, opened.Load(), int64(burst))
	c.pool.mutex.Lock()
	idle := c.pool.addresses[0].idle[0]
	want(t, idle.socket.SetDeadline(time.Now().Add(idleTimeout/2)), nil)
	c.pool.mutex.Unlock()
	_, err := idle.reader.ReadByte()
	want(t, err, net.ErrClosed)
}

func TestSuspendEndsALockUnasked(t *testing.T) {
	c := fake(t, serving)
	lock := must(c.Lock(ctx, "l", time.Hour))
	suspend(t, 2*time.Hour)
	awaitLog(t, c, `lost the lock "l"`)
	<-lock.Lost()
	suspended.Store(0)
	wantLoss(t, lock.Release())
	want(t, lock.Reason(), ErrExpired)
	want(t, lock.Err(), ErrFenced)
	want(t, lock.Context().Err(), context.Canceled)
}

func TestWriteIsNotRetriedAfterASuspend(t *testing.T) {
	c := fake(t, func(string, params) (int, string) { suspend(t, 330*time.Second); return 200, "{" }, serving)
	want(t, put(ctx, c), ErrUnknown)
}

func TestReleaseCanBeBounded(t *testing.T) {
	c := fake(t, func(method string, _ params) (int, string) {
		return map[string]int{"lock.acquire": 200}[method], granted
	})
	lock := must(c.Lock(ctx, "l", time.Hour))
	want(t, lock.ReleaseContext(within(t, 50*time.Millisecond)), ErrUnknown)
	want(t, lock.Reason(), ErrReleased)
	want(t, lock.Err(), ErrFenced)
	awaitLog(t, c, "cannot release")
}

func TestRefusedReleaseIsUnknownAfterALostResponse(t *testing.T) {
	c := fake(t, func(method string, _ params) (int, string) {
		return 200, map[string]string{"lock.acquire": granted, "lock.release": "{"}[method]
	}, func(string, params) (int, string) { return refuse(403, "DENIED", "") })
	want(t, must(c.Lock(ctx, "l", time.Hour)).Release(), ErrUnknown)
}

func TestAttemptsAdoptTheNodesNumbers(t *testing.T) {
	// The lowest and highest acceptable attempt, in minutes from now. The last pair allows none.
	for _, minutes := range [][2]int64{{-13, -8}, {7, 12}, {9, 2}} {
		low, high := time.Now().UnixMicro()+minutes[0]*60e6, time.Now().UnixMicro()+minutes[1]*60e6
		c := fake(t, func(_ string, p params) (int, string) {
			attempt, isSet := p["attempt"].(float64)
			if int64(attempt) > high {
				return 429, fmt.Sprintf(`{"error":"BUSY","outcome":"not_done","attempt":%d}`, high-120e6)
			} else if isSet && int64(attempt) <= low {
				return 422, fmt.Sprintf(`{"error":"SESSION_EXPIRED","outcome":"not_done","attempt":%d}`, low)
			}
			want(t, isSet, low < high)
			return 200, granted
		})
		want(t, must(c.TryLock(ctx, "l", time.Hour)).Release(), nil)
	}
}

func TestFollowLogsAnOutageAndItsEnd(t *testing.T) {
	var isDown atomic.Bool
	c := fake(t, func(string, params) (int, string) {
		if isDown.Load() {
			return refuse(503, "NO_LEADER", "")
		}
		return 200, "{}"
	})
	want(t, put(ctx, c), nil)
	c.config.Timeout = 200 * time.Millisecond
	go c.Follow(within(t, time.Minute), "", func(map[string]string) error { isDown.Store(true); return nil })
	awaitLog(t, c, "unavailable")
	isDown.Store(false)
	awaitLog(t, c, "available again")
}

func TestAStreamTimesOutOnSlowErrorsAndTruncatedResults(t *testing.T) {
	for status, body := range map[int]string{503: `{"error":"NO_LEADER"}`, 200: `{"events":`} {
		status, body := status, body
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			node(func(string, params) (int, string) { return status, body }).ServeHTTP(w, r)
			w.(http.Flusher).Flush()
			time.Sleep(500 * time.Millisecond) // The last chunk arrives after the attempt's share.
		}))
		defer server.Close()
		c := must(New(Config{Endpoints: server.Listener.Addr().String(), Timeout: time.Second, Logger: make(lines)}))
		_, err := c.Watch(within(t, 20*time.Second), "k", "")
		want(t, err, ErrUnavailable)
	}
}

func TestPartialDeletePrefixIsUnknown(t *testing.T) {
	var steps atomic.Int64
	deleted, err := fake(t, func(string, params) (int, string) {
		if steps.Add(1) == 1 {
			return 200, `{"deleted":5,"more":true,"next":"p5"}`
		}
		return refuse(403, "DENIED", "")
	}).DeletePrefix(ctx, "p")
	want(t, deleted, int64(5))
	want(t, err, ErrUnknown)
	says(t, err, `"p"`)
}

func TestDeletePrefixIsUnknownIfALostCopyMayReachTheGroupThatRefusedIt(t *testing.T) {
	for _, row := range []struct {
		steps []string // "lost" has an unknown outcome; other words are the field next.
		err   error
	}{{[]string{"p", ""}, nil}, {[]string{"lost", "p5", ""}, nil}, {[]string{"lost", "p", ""}, ErrUnknown}} {
		row := row
		var count atomic.Int64
		_, err := fake(t, func(string, params) (int, string) {
			step := row.steps[count.Add(1)-1]
			if step == "lost" {
				return 503, `{"error":"UNKNOWN","outcome":"unknown"}`
			}
			return 200, fmt.Sprintf(`{"deleted":5,"more":%t,"next":%q}`, step != "", step)
		}).DeletePrefix(ctx, "p")
		want(t, err, row.err)
	}
}

func write(t *testing.T, directory, name, text string) {
	want(t, os.MkdirAll(directory, 0o700), nil)
	want(t, os.WriteFile(filepath.Join(directory, name), []byte(text+"\n"), 0o600), nil)
}

func TestContextServesOnlyItsEndpoints(t *testing.T) {
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	write(t, home+"/kvctl/prod", "url", "kvds://ann@a:1,b:1")
	write(t, home+"/kvctl", ".current", "prod")
	for _, row := range [][5]string{ // Endpoints, Context, their variables, and the result.
		{"", "", "", "", "@" + defaultEndpoints},
		{"", "", "", "prod", "ann@a:1,b:1"},
		{"", "", "b:1", "prod", "ann@b:1"},
		{"", "", "c:1", "prod", "@c:1"},
		{"", "prod", "c:1", "", "ann@a:1,b:1"},
		{"a:1", "", "", "prod", "@a:1"},
		{"c:1", "prod", "", "", "error"},
		{"", "", "", "missing", "error"},
	} {
		t.Setenv("KVCTL_ENDPOINTS", row[2])
		t.Setenv("KVCTL_CONTEXT", row[3])
		got := "error"
		if l, err := (&Config{Endpoints: row[0], Context: row[1]}).locate(); err == nil {
			got = l.user + "@" + strings.Join(l.endpoints, ",")
		}
		want(t, got, row[4])
	}
}

func TestNewSecretOfAContextNeedsNoRestart(t *testing.T) {
	var valid atomic.Value
	server := httptest.NewTLSServer(node(func(_ string, p params) (int, string) {
		if p["secret"] != valid.Load() {
			return refuse(401, "DENIED", "")
		}
		return 200, "{}"
	}))
	defer server.Close()
	directory := t.TempDir()
	write(t, directory, "url", "kvds://ann@"+server.Listener.Addr().String())
	c := must(New(Config{Context: directory, TLS: server.Client().Transport.(*http.Transport).TLSClientConfig}))
	for _, secret := range []string{"old", "new"} {
		write(t, directory, "secret", secret)
		valid.Store(secret)
		want(t, put(ctx, c), nil)
	}
	valid.Store("revoked")
	want(t, put(ctx, c), ErrDenied)
}
