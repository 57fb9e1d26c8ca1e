package kvd

import (
	"context"
	"errors"
	"time"
)

// This file reads a range in pages, whose size follows the speed of the link.

const (
	pageItemsMax = 10000
	pageBytesMax = 2 << 20 // The nodes' maximum of limit_bytes.
	pageBytesMin = 4 << 10
)

// arrival is how the body of a response has arrived.
type arrival struct {
	bytes       int64
	began, done time.Duration // From the sending of the request.
}

// window is the limit_bytes of a listing's next page.
type window struct {
	bytes    int64
	quick    time.Duration // The time in which a page of a suitable size arrives.
	distance time.Duration // The shortest time until a page began, which a smaller page would need too.
}

// newWindow starts at the maximum, so that a result within a snapshot's limits is one atomic page.
func newWindow(timeout time.Duration) window {
	return window{bytes: pageBytesMax, quick: timeout / 10, distance: never}
}

// keys is the same share of the nodes' limit on keys.
func (w *window) keys() int64 { return pageItemsMax * w.bytes / pageBytesMax }

// halve also makes the window smaller than a page that has not filled it.
func (w *window) halve(pageBytes int64) {
	for w.bytes > pageBytesMin {
		w.bytes /= 2
		if w.bytes <= pageBytes/2 {
			return
		}
	}
}

func (w *window) noteReply(page arrival) {
	w.distance = shorter(w.distance, page.began)
	if page.done-w.distance > w.quick {
		w.halve(page.bytes)
	} else if w.bytes < pageBytesMax {
		w.bytes *= 2
	}
}

// noteFailure reports whether a smaller page is worth asking for. If nothing has arrived, that
// is the smallest one, so that a cluster that cannot serve costs at most two timeouts.
func (w *window) noteFailure(err error) bool {
	var failure *Error
	if !errors.As(err, &failure) || !failure.unavailable || w.bytes == pageBytesMin {
		return false
	}
	if failure.received == 0 && failure.Code != "TIMEOUT" && failure.Code != "BUSY" {
		return false
	}
	w.halve(failure.received)
	return true
}

// Limit ends a Range after count keys, which must be at least 1.
func Limit(count int) Option { return func(p params) { p["limit"] = int64(count) } }

// KeysOnly leaves the values of a Range empty. The node still sends them.
func KeysOnly() Option { return func(p params) { p["keys_only"] = true } }

// Paged makes a Range report whether it takes more than one page, and so is not one point in
// time. The flag is set before the first call of each.
func Paged(isPaged *bool) Option { return func(p params) { p["paged"] = isPaged } }

// Range calls each for the keys with the prefix, in order, until it returns an error. If
// linearizable, it shows one point in time, unless the keys exceed the limits of Snapshot or the
// link is too slow to carry them within the timeout. It then reads pages, each of which is one
// point in time.
func (c *Client) Range(ctx context.Context, prefix string, each func(Item) error, options ...Option) error {
	p := params{"prefix": data(prefix), "leased": true, "long_ttl": true}.with(options)
	_, err := c.pages(ctx, request{method: "kv.range", params: p}, each)
	return err
}

// pages calls each for the items of a range, and returns the first page's token, also with an
// error. After a failed request, the parameters of q begin at the page that is missing.
func (c *Client) pages(ctx context.Context, q request, each func(Item) error) (pos string, err error) {
	p := q.params
	left, hasLimit := p["limit"].(int64)
	isKeysOnly := p["keys_only"] != nil
	isPaged, _ := p["paged"].(*bool)
	delete(p, "keys_only")
	delete(p, "paged")
	size, mayRestart := newWindow(c.config.Timeout), true
	for {
		if left > pageItemsMax {
			p["limit"] = pageItemsMax
		} else if hasLimit {
			p["limit"] = left
		}
		p["limit_bytes"] = size.bytes
		page, err := c.do(ctx, q)
		if err != nil && size.noteFailure(err) {
			continue
		} else if err != nil {
			return pos, err
		}
		isLast := !page.More || hasLimit && left <= int64(len(page.Items))
		if mayRestart && !isLast && size.bytes == pageBytesMin {
			// The cause may have been an outage, which must not split the result.
			size.bytes, mayRestart = pageBytesMax, false
			continue
		}
		mayRestart = false
		size.noteReply(page.arrival)
		pos = firstOf(pos, page.Token)
		left -= int64(len(page.Items))
		if isPaged != nil { // Only the first page sets it.
			*isPaged, isPaged = !isLast, nil
		}
		for i := range page.Items {
			item := page.Items[i].item()
			if isKeysOnly {
				item.Value = ""
			}
			if err := each(item); err != nil {
				return pos, err
			}
		}
		if isLast {
			return pos, nil
		}
		p["begin"] = page.Next
	}
}
