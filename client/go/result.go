package kvd

import (
	"encoding/hex"
	"encoding/json"
	"time"
)

// This file decodes the results of keys and watches. Those of keys arrive as MessagePack, or as
// JSON through a gateway that drops the header Accept.

// reply has the fields of all results of keys, and of a transaction's operations.
type reply struct {
	At                             opening
	Value, Deleted                 scalar
	Next                           data
	Rev, Count                     int64
	TTL                            int64 `json:"ttl_ms"`
	Found, Leased, More, Succeeded bool
	Swapped                        *bool
	Items                          []rangeItem
	Results                        []reply
	Token                          string

	arrival arrival
}

type rangeItem struct {
	Key, Value data
	Rev        int64
	TTL        int64 `json:"ttl_ms"`
	Leased     bool
}

func (r *rangeItem) item() Item {
	const longest = 1<<63 - 1
	ttl := shorter(time.Duration(r.TTL), longest/time.Millisecond) * time.Millisecond
	return Item{Key: string(r.Key), Value: string(r.Value), Rev: r.Rev, TTL: ttl, Leased: r.Leased}
}

func (r *reply) item(key string) Item {
	return (&rangeItem{data(key), r.Value.text, r.Rev, r.TTL, r.Leased}).item()
}

func (r *reply) items() []Item {
	items := make([]Item, len(r.Items))
	for i := range r.Items {
		items[i] = r.Items[i].item()
	}
	return items
}

// pollReply is a result of kv.watch, which is always JSON.
type pollReply struct {
	Pos    *string
	Mark   bool
	Events []struct {
		Type       string
		Key, Value data
		Prev       *data
		Rev        int64
	}
}

// scalar is a field whose type depends on the method.
type scalar struct {
	text   data
	number int64 // 1 for true.
}

func (s *scalar) UnmarshalJSON(text []byte) error {
	switch text[0] {
	case 'n', 'f':
		return nil
	case 't':
		s.number = 1
		return nil
	case '"', '{':
		return s.text.UnmarshalJSON(text)
	}
	return json.Unmarshal(text, &s.number)
}

// opening is the first character of a JSON value, which tells its type.
type opening byte

func (o *opening) UnmarshalJSON(text []byte) error {
	*o = opening(text[0])
	return nil
}

func (o opening) isContainer() bool { return o == '{' || o == '[' }

// decodeReply returns nil unless the body is a node's result.
func decodeReply(body []byte, isMsgpack bool) *reply {
	r := &reply{}
	if isMsgpack {
		u := unpacker{rest: body}
		r.unpack(&u, true)
		if u.isMalformed || len(u.rest) > 0 {
			return nil
		}
	} else if json.Unmarshal(body, r) != nil {
		return nil
	}
	if !r.At.isContainer() {
		return nil
	}
	return r
}

// unpack reads a result of docs/protocol.md. Only the outermost one has further results.
func (r *reply) unpack(u *unpacker, isOutermost bool) {
	for left := u.expect(kindMap); left > 0; left-- {
		switch name := u.bytes(); string(name) {
		case "at":
			u.skip(u.expect(kindArray))
			r.At = '['
		case "value":
			r.Value = u.scalar()
		case "deleted":
			r.Deleted = u.scalar()
		case "next":
			r.Next = u.scalar().text
		case "rev":
			r.Rev = u.expect(kindInt)
		case "count":
			r.Count = u.expect(kindInt)
		case "ttl_ms":
			r.TTL = u.expect(kindInt)
		case "found":
			r.Found = u.flag()
		case "leased":
			r.Leased = u.flag()
		case "more":
			r.More = u.flag()
		case "succeeded":
			r.Succeeded = u.flag()
		case "swapped":
			swapped := u.flag()
			r.Swapped = &swapped
		case "token":
			r.Token = hex.EncodeToString(u.bytes())
		case "items":
			r.Items = make([]rangeItem, u.expect(kindArray))
			for i := range r.Items {
				r.Items[i].unpack(u)
			}
		case "results":
			if !isOutermost {
				u.fail()
			}
			r.Results = make([]reply, u.expect(kindArray))
			for i := range r.Results {
				r.Results[i].unpack(u, false)
			}
		default:
			u.skip(1)
		}
	}
}

// unpack reads [key, value, rev, ttl_ms?, leased?], and ignores further elements.
func (r *rangeItem) unpack(u *unpacker) {
	count := u.expect(kindArray)
	if count < 3 {
		u.fail()
	}
	r.Key = data(u.bytes())
	r.Value = data(u.bytes())
	r.Rev = u.expect(kindInt)
	if count > 3 {
		r.TTL = u.expect(kindInt)
	}
	if count > 4 {
		r.Leased = u.flag()
	}
	u.skip(count - 5)
}
