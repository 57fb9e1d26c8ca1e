package kvd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func ignore(Item) error { return nil }

func TestARangeAsksForTheLargestPageAndSaysWhetherItHasMore(t *testing.T) {
	for _, row := range []struct {
		keys    int
		option  Option
		limit   any
		isPaged bool
	}{
		{1, KeysOnly(), nil, false},
		{2, KeysOnly(), nil, true},
		{2, Limit(1), 1.0, false},
		{1, Limit(5000), 5000.0, false},
		{2, Limit(50000), 10000.0, true},
	} {
		row := row
		var pages atomic.Int64
		c := fake(t, func(_ string, p params) (int, string) {
			want(t, [3]any{p["limit"], p["limit_bytes"], p["paged"]}, [3]any{row.limit, float64(pageBytesMax), nil})
			return 200, fmt.Sprintf(`{"items":[{"key":"k"}],"more":%t,"next":"l"}`, pages.Add(1) < int64(row.keys))
		})
		isPaged := !row.isPaged
		each := func(Item) error { want(t, isPaged, row.isPaged); return nil }
		want(t, c.Range(ctx, "", each, row.option, Paged(&isPaged)), nil)
		want(t, isPaged, row.isPaged)
	}
}

func TestTheWindowFollowsTheLinkButNotItsDistance(t *testing.T) {
	w := newWindow(10 * time.Second)
	for _, step := range [][4]int64{ // KiB of a page, the seconds until it began and ended, and KiB of the next.
		{2048, 3, 3, 2048}, {2048, 3, 8, 1024}, {300, 3, 5, 128}, {128, 3, 4, 256},
		{256, 7, 7, 128}, {5, 3, 9, 4}, {4, 3, 9, 4}, {4, 3, 3, 8},
	} {
		w.noteReply(arrival{step[0] << 10, time.Duration(step[1]) * time.Second, time.Duration(step[2]) * time.Second})
		want(t, w.bytes>>10, step[3])
	}
}

func TestAPageThatDoesNotArriveInTimeIsAskedForSmaller(t *testing.T) {
	t.Parallel()
	const carried = 100 << 10
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node(func(_ string, p params) (int, string) {
			if p["limit_bytes"].(float64) <= carried {
				return 200, `{"items":[{"key":"k"}]}`
			}
			fmt.Fprint(w, strings.Repeat(" ", carried))
			w.(http.Flusher).Flush()
			return 0, ""
		}).ServeHTTP(w, r)
	}))
	defer server.Close()
	c := must(New(Config{Endpoints: server.Listener.Addr().String(), Timeout: 2 * time.Second}))
	keys := 0
	want(t, c.Range(ctx, "", func(Item) error { keys++; return nil }), nil)
	want(t, keys, 1)
}

func TestOnlyAnOverloadGetsOneMoreRequestForTheSmallestPage(t *testing.T) {
	t.Parallel()
	for code, status := range map[string]int{"TIMEOUT": 503, "BUSY": 429, "NO_LEADER": 503} {
		code, status := code, status
		var smallest atomic.Bool
		c := fake(t, func(_ string, p params) (int, string) {
			if p["limit_bytes"] != float64(pageBytesMax) {
				want(t, p["limit_bytes"], float64(pageBytesMin))
				smallest.Store(true)
			}
			return refuse(status, code, "")
		})
		c.config.Timeout = time.Second
		want(t, c.Range(ctx, "", ignore), ErrUnavailable)
		want(t, smallest.Load(), code != "NO_LEADER")
	}
}

func TestAnOutageDoesNotSplitASmallRange(t *testing.T) {
	t.Parallel()
	var isOver atomic.Bool
	c := fake(t, func(_ string, p params) (int, string) {
		isSmall := p["limit_bytes"] != float64(pageBytesMax)
		if isSmall {
			isOver.Store(true)
		} else if !isOver.Load() {
			return refuse(429, "BUSY", "")
		}
		return 200, fmt.Sprintf(`{"items":[{"key":"k"}],"more":%t,"next":"l"}`, isSmall)
	})
	c.config.Timeout = time.Second
	isPaged := true
	want(t, c.Range(ctx, "", ignore, Paged(&isPaged)), nil)
	want(t, isPaged, false)
}

func TestTheStepsOfADeletionGrow(t *testing.T) {
	var limit atomic.Int64
	limit.Store(1250)
	c := fake(t, func(_ string, p params) (int, string) {
		want(t, p["limit"], float64(limit.Load()))
		return 200, fmt.Sprintf(`{"deleted":1,"more":%t,"next":"l"}`, limit.Add(limit.Load()) <= pageItemsMax)
	})
	c.config.Timeout = time.Hour
	want(t, must(c.DeletePrefix(ctx, "k")), int64(4))
}
