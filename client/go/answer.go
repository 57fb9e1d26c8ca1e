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
	leader        string     // The header Kvd-Leader.
	result        *reply     // The decoded response of a method on keys, or nil.
	poll          *pollReply // That of kv.watch, or nil.
	failure       *Error     // nil for a result.
	detail        errorDetail
}

// noAnswer is the end of a request without a node's response.
func noAnswer(err error) *answer {
	return &answer{failure: &Error{Code: "CONNECT", Message: err.Error(), unknown: true}}
}

// answerOf tells a node's response from those of proxies and other servers.
func answerOf(request post, received response) *answer {
	status := received.status
	got := &answer{status: status, response: received.body, leader: received.leader}
	switch {
	case status == http.StatusOK && got.isResult(request, received.isMsgpack):
	case status == http.StatusOK || !got.isError():
		got = noAnswer(fmt.Errorf("status %d is not a response of a node's client port", status))
		got.foreignStatus = status // A proxy can send any status after it has passed the request on.
	case status == http.StatusMisdirectedRequest:
		return otherCluster()
	default:
		message := strings.ReplaceAll(got.detail.Message, "https://", "kvds://")
		got.failure = &Error{Code: got.detail.Error, Message: message, unknown: got.detail.Outcome != "not_done"}
	}
	return got
}

func (a *answer) isError() bool {
	return json.Unmarshal(a.response, &a.detail) == nil && a.detail.Error != "" && a.detail.Outcome != ""
}

// isResult also sets result or poll.
func (a *answer) isResult(request post, isMsgpack bool) bool {
	method := request.method
	if request.takesMsgpack || idemMethods[method] { // The result of a write is examined for Call too.
		a.result = decodeReply(a.response, isMsgpack)
		return a.result != nil
	}
	if method == "hello" {
		var h hello
		return json.Unmarshal(a.response, &h) == nil && h.Server == "kvd" && h.Cluster != "" && h.Token != ""
	}
	if method == "kv.watch" {
		a.poll = &pollReply{}
		return json.Unmarshal(a.response, a.poll) == nil && a.poll.Pos != nil && a.poll.Events != nil
	}
	var r struct{ At opening }
	return json.Unmarshal(a.response, &r) == nil && r.At.isContainer()
}

// decode stores the result in out, which is a pointer.
func (a *answer) decode(out any) error {
	switch r := out.(type) {
	case *reply:
		*r = *a.result
	case *pollReply:
		*r = *a.poll
	default:
		return json.Unmarshal(a.response, out)
	}
	return nil
}

// isFinal reports whether an error is the outcome of every attempt of a write. A proxy may
// refuse what a node accepts.
func (a *answer) isFinal() bool { return a.detail.Final || a.detail.Error == "OVERFLOW" }

// lacksAGroup reports whether this step of a range delete continues where it began, as it does if one
// group has refused it.
func (a *answer) lacksAGroup(method string, p params) bool {
	r := a.result
	if method != "kv.delrange" || !r.More {
		return false
	}
	var prefix, begin data
	p.decode("prefix", &prefix)
	p.decode("begin", &begin)
	return r.Next <= prefix || r.Next <= begin || r.Next == "\x00"
}

// hasLostResults reports whether the write was applied, and no retry can return its values.
func (a *answer) hasLostResults() bool { return a.detail.Final && a.detail.Error == "UNKNOWN" }
