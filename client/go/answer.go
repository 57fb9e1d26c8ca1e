package kvd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// answer is how one HTTP request has ended.
type answer struct {
	status        int // 0 without a response of a node.
	foreignStatus int // Of a response that is not a node's.
	askedAt       time.Time
	response      []byte
	failure       *Error // nil for a result.
	detail        errorDetail
	isRepeated    bool // The result is that of a duplicate.
}

// noAnswer is the end of a request without a node's response.
func noAnswer(err error) *answer {
	return &answer{failure: &Error{Code: "CONNECT", Message: err.Error(), unknown: true}}
}

// answerOf tells a node's response from those of proxies and other servers.
func answerOf(method string, status int, response []byte) *answer {
	got := &answer{status: status, response: response}
	switch {
	case status == http.StatusOK && got.isResult(method):
	case status == http.StatusOK || !got.isError():
		got = noAnswer(fmt.Errorf("status %d is not a response of a node's client port", status))
		got.foreignStatus = status // A proxy can send any status after it has passed the request on.
	case status == http.StatusMisdirectedRequest:
		return otherCluster()
	default:
		got.detail.complete()
		message := strings.ReplaceAll(got.detail.Message, "https://", "kvds://")
		got.failure = &Error{Code: got.detail.Error, Message: message, unknown: got.detail.Outcome != "not_done"}
	}
	return got
}

func (a *answer) isError() bool {
	return json.Unmarshal(a.response, &a.detail) == nil && a.detail.Error != "" && a.detail.Outcome != ""
}

// isResult also sets isRepeated.
func (a *answer) isResult(method string) bool {
	if method == "hello" {
		var h hello
		return json.Unmarshal(a.response, &h) == nil && h.Server == "kvd" && h.Cluster != "" && h.Token != ""
	}
	var r struct {
		At, Pos, Events opening
		Repeated        bool
	}
	if json.Unmarshal(a.response, &r) != nil {
		return false
	}
	a.isRepeated = r.Repeated
	if method == "kv.watch" {
		return r.Pos == '"' && r.Events == '['
	}
	return r.At == '{' || r.At == '['
}

// opening is the first character of a JSON value, which tells its type.
type opening byte

func (o *opening) UnmarshalJSON(text []byte) error {
	*o = opening(text[0])
	return nil
}

// isFinal reports whether an error is the outcome of every attempt of a write. Proxies and
// older nodes refuse what others accept.
func (a *answer) isFinal() bool { return a.detail.Final || a.detail.Error == "OVERFLOW" }

// lacksAGroup reports whether this step of a range delete continues where it began, as it does if one
// group has refused it.
func (a *answer) lacksAGroup(method string, p params) bool {
	var r struct {
		More bool
		Next data
	}
	if method != "kv.delrange" || json.Unmarshal(a.response, &r) != nil || !r.More {
		return false
	}
	var prefix, begin data
	p.decode("prefix", &prefix)
	p.decode("begin", &begin)
	return r.Next <= prefix || r.Next <= begin || r.Next == "\x00"
}

// lacksResults reports whether this is a duplicate without the values that the write has read, as
// nodes of 0.7.0 return it.
func (a *answer) lacksResults(method string, p params) bool {
	var r struct {
		Succeeded, Swapped, Found bool
		Results                   []opening
		Value                     *opening
		Rev                       int64
	}
	if !a.isRepeated || json.Unmarshal(a.response, &r) != nil {
		return false
	}
	switch {
	case method == "kv.txn" && r.Succeeded:
		return len(r.Results) < len(p.entries("then"))
	case method == "kv.txn":
		return len(r.Results) < len(p.entries("else"))
	case method == "kv.put":
		return p.hasAny("fill")
	case method == "kv.cas":
		return !r.Swapped && r.Value == nil && r.Rev != 0
	}
	return method == "kv.getset" && r.Found && r.Value == nil
}

// hasLostResults reports whether the write was applied, and no retry can return its values.
func (a *answer) hasLostResults() bool { return a.detail.Final && a.detail.Error == "UNKNOWN" }
