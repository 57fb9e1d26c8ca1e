package kvd

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A step has a request, its error code or its reply, and the changes that are then reported.
// A reply with the word +N takes N minutes.
type step [3]string

func (s step) serve(t *testing.T, method string, p params) (int, string) {
	request := method[3:]
	for _, name := range []string{"snapshot", "consistent", "mark_now"} {
		if p[name] == true {
			request += " " + name
		}
	}
	pos, _ := p["pos"].(string)
	want(t, strings.TrimSpace(request+" "+pos), s[0])
	if s[1] == strings.ToUpper(s[1]) {
		return refuse(400, s[1], "")
	}
	words, rows := strings.Fields(s[1]), []params{}
	reply := params{"pos": words[0], "token": words[0]}
	for _, word := range words[1:] {
		if word[0] == '+' {
			suspend(t, time.Duration(suspended.Load())+must(time.ParseDuration(word+"m")))
		} else if key, value, isRow := strings.Cut(word, "="); !isRow {
			reply[word] = true
		} else if value == "" {
			rows = append(rows, params{"type": "del", "key": key, "rev": 9})
		} else {
			rows = append(rows, params{"type": "put", "key": key, "value": value, "rev": must(strconv.Atoi(value))})
		}
	}
	reply["items"], reply["events"] = rows, rows
	return 200, string(must(json.Marshal(reply)))
}

// play runs FollowChanges against a script. It returns the age in minutes before each step.
func play(t *testing.T, interval time.Duration, steps ...step) (ages string, c *Client) {
	var sent atomic.Int64
	var freshness Freshness
	seen := make(chan time.Duration, len(steps))
	c = fake(t, func(method string, p params) (int, string) {
		if n := int(sent.Add(1)); n <= len(steps) {
			seen <- freshness.Age()
			return steps[n-1].serve(t, method, p)
		}
		return refuse(403, "DENIED", "")
	})
	c.config.Timeout = time.Hour // Longer than all delays of a script.
	got := make([]string, len(steps))
	want(t, c.FollowChanges(ctx, "", func(changes map[string]*string) error {
		var words []string
		for key, value := range changes {
			if value == nil {
				value = new(string)
			}
			words = append(words, key+"="+*value)
			*value = "owned by the caller"
		}
		sort.Strings(words)
		got[sent.Load()-1] += fmt.Sprint(words)
		return nil
	}, MinInterval(interval), Track(&freshness)), ErrDenied)
	for i := range steps {
		want(t, got[i], steps[i][2])
	}
	for len(seen) > 0 {
		if age := <-seen; age == math.MaxInt64 {
			ages += "-"
		} else {
			ages += fmt.Sprint(math.Round(age.Minutes()))
		}
	}
	return ages, c
}

func TestOnlyASnapshotOrARequestedMarkConfirmsAndAsOfItsRequest(t *testing.T) {
	ages, c := play(t, 0, step{"range snapshot", "p", "[]"}, step{"watch consistent mark_now p", "p mark"},
		step{"watch consistent p", "p mark +1"}, step{"watch consistent mark_now p", "q +2"},
		step{"watch consistent q", "r a=1 +4"}, step{"watch consistent r", "s mark", "[a=1]"},
		step{"watch consistent mark_now s", "s mark"}, step{"watch consistent s", "s"})
	want(t, ages, "-0013760")
	want(t, len(c.config.Logger.(lines)), 2)
	awaitLog(t, c, "may be stale")
	awaitLog(t, c, "current again")
}

func TestFollowPublishesPagesAndEventsAtMarks(t *testing.T) {
	play(t, 0, step{"range snapshot", "TOO_LARGE"}, step{"range", "p a=1 more"}, step{"range", "later b=2"},
		step{"watch consistent mark_now p", "q"}, step{"watch consistent q", "r a=2"},
		step{"watch consistent r", "s mark", "[a=2 b=2]"},
		step{"watch consistent mark_now s", "t a=3 c=1"}, step{"watch consistent t", "u a=2 c= mark"},
		step{"watch consistent u", "v b= mark", "[b=]"})
}

func TestFollowReportsTheDifferenceOfANewRead(t *testing.T) {
	play(t, 0, step{"range snapshot", "p a=1 b=1 c=1", "[a=1 b=1 c=1]"}, step{"watch consistent mark_now p", "q a=2 x=1"},
		step{"watch consistent q", "COMPACTED"}, step{"range snapshot", "TOO_LARGE"}, step{"range", "r a=1 b=2"},
		step{"watch consistent mark_now r", "s d=1 mark", "[b=2 c= d=1]"})
}

func TestFollowFailsInsteadOfEmptyingTheCopyOfAReplacedCluster(t *testing.T) {
	steps := []step{{"range snapshot", "p a=1"}, {"watch consistent mark_now p", "q mark"}, {"watch consistent q", "BAD_REQUEST"}}
	var sent atomic.Int64
	c := fake(t, func(method string, p params) (int, string) {
		if n := int(sent.Add(1)); n <= len(steps) {
			return steps[n-1].serve(t, method, p)
		}
		return refuse(403, "DENIED", "")
	})
	var failure *Error
	want(t, errors.As(c.Follow(ctx, "", func(map[string]string) error { return nil }), &failure), true)
	want(t, failure.Code, "BAD_REQUEST")
}

func TestFollowKeepsItsInterval(t *testing.T) {
	began := time.Now()
	play(t, 100*time.Millisecond, step{"range snapshot", "p", "[]"},
		step{"watch consistent mark_now p", "q mark"}, step{"watch consistent q", "r a=1 mark", "[a=1]"})
	want(t, time.Since(began) >= 200*time.Millisecond, true)
}

func TestFollowReturnsTheCallersErrorAndRefusesOtherOptions(t *testing.T) {
	c, stop := fake(t, serving), fmt.Errorf("mine: %w", ErrCompacted)
	var freshness Freshness
	want(t, c.FollowWith(ctx, "", func(map[string]string) error { return stop }, Track(&freshness)), stop)
	want(t, freshness.Age(), time.Duration(math.MaxInt64))
	for _, option := range []Option{Prev(), MinInterval(-1), Track(nil)} {
		want(t, errors.Is(c.FollowWith(ctx, "", nil, option), ErrNotApplied), true)
	}
}

// trickling sends each range over more than a second, as a narrow link does. It calls sending first.
func trickling(t *testing.T, n node, sending func()) *Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		whole := httptest.NewRecorder()
		n.ServeHTTP(whole, r)
		w.WriteHeader(whole.Code)
		if r.URL.Path == "/v1/kv.range" && whole.Code == http.StatusOK {
			sending()
			for i := 0; i < 30; i++ {
				fmt.Fprint(w, " ")
				w.(http.Flusher).Flush()
				time.Sleep(50 * time.Millisecond)
			}
		}
		fmt.Fprint(w, whole.Body)
	}))
	t.Cleanup(server.Close)
	return must(New(Config{Endpoints: server.Listener.Addr().String(), Timeout: time.Second, Logger: make(lines)}))
}

func TestFollowReceivesSnapshotsAndPagesForLongerThanTheTimeout(t *testing.T) {
	t.Parallel()
	parallel(2, func(i int) {
		isPaged, stop := i == 1, errors.New("stop")
		var session *Client
		session = trickling(t, func(method string, p params) (int, string) {
			if isPaged && p["snapshot"] == true {
				return refuse(413, "TOO_LARGE", "")
			}
			return 200, fmt.Sprintf(`{"mark":true,"token":%q}`, method)
		}, func() { want(t, len(session.session.turn), 0) }).Session("")
		want(t, session.Follow(within(t, 20*time.Second), "", func(map[string]string) error { return stop }), stop)
		want(t, session.Token(), "kv.range")
	})
}

func TestFollowContinuesItsPagesAfterAnOutage(t *testing.T) {
	t.Parallel()
	var hasEnded atomic.Bool
	c := fake(t, func(method string, p params) (int, string) {
		switch {
		case p["snapshot"] == true:
			return refuse(413, "TOO_LARGE", "")
		case method == "kv.watch":
			want(t, p["pos"], "first")
			return 200, `{"mark":true}`
		case p["begin"] == nil:
			want(t, hasEnded.Load(), false)
			return 200, `{"token":"first","items":[{"key":"a"}],"more":true,"next":"b"}`
		case !hasEnded.Load():
			return refuse(503, "NO_LEADER", "")
		}
		return 200, `{"token":"second","items":[{"key":"b"}]}`
	})
	c.config.Timeout = time.Second
	done := make(chan error)
	go func() {
		done <- c.Follow(within(t, time.Minute), "", func(values map[string]string) error { return fmt.Errorf("%d keys", len(values)) })
	}()
	awaitLog(t, c, "the cluster is unavailable")
	hasEnded.Store(true)
	want(t, (<-done).Error(), "2 keys")
}
