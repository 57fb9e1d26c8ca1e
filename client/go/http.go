package kvd

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	largeBody    = 1 << 16
	maxAllocated = 1 << 25 // A body that is announced as larger gets memory only as it arrives.
)

// conn is an HTTP/1.1 connection. http.Transport is not used, because it hides whether a
// request was sent, can lose a TLS alert, and cannot be asked for a new connection.
type conn struct {
	socket    net.Conn
	stream    net.Conn // The socket, or TLS on it.
	reader    *bufio.Reader
	writer    *bufio.Writer
	headers   string // The lines that all its requests have.
	idleSince time.Time
}

func (c *conn) close() { c.socket.Close() }

func headersFor(endpoint, user, secret string) string {
	headers := "Host: " + endpoint + "\r\nUser-Agent: Go-http-client/1.1\r\nContent-Type: application/json\r\n"
	if secret != "" {
		headers += "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+secret)) + "\r\n"
	}
	return headers
}

// post is a request for /v1/METHOD.
type post struct {
	method       string // Escaped for a path.
	body, ending []byte // The attempts of a request share the body, and have their own endings.
	takesMsgpack bool
}

// write sends a request, and reports the progress of a large one to a. Only the method and the
// length vary, so it does without the URL and the map of headers of an http.Request.
func (c *conn) write(request post, a *attempt) error {
	size := int64(len(request.body) + len(request.ending))
	head := append(c.writer.AvailableBuffer(), "POST /v1/"...)
	head = append(head, request.method...)
	head = append(head, " HTTP/1.1\r\n"...)
	head = append(head, c.headers...)
	if request.takesMsgpack {
		head = append(head, "Accept: "+msgpackType+", application/json\r\n"...)
	}
	head = append(head, "Content-Length: "...)
	head = strconv.AppendInt(head, size, 10)
	_, _ = c.writer.Write(append(head, "\r\n\r\n"...)) // Flush returns the first error.
	if size <= largeBody {
		_, _ = c.writer.Write(request.body)
		_, _ = c.writer.Write(request.ending)
		return c.writer.Flush()
	}
	body := io.MultiReader(bytes.NewReader(request.body), bytes.NewReader(request.ending))
	if _, err := c.writer.ReadFrom(&transfer{Reader: body, attempt: a, began: time.Now(), size: size}); err != nil {
		return err
	}
	return c.writer.Flush()
}

// bodies has the buffers of decoded responses, as *[]byte. Allocating one for each page or
// large value would double the work of the garbage collector.
var bodies sync.Pool

func newBody(size int64) []byte {
	if spare, _ := bodies.Get().(*[]byte); spare != nil && int64(cap(*spare)) >= size {
		return (*spare)[:size]
	}
	return make([]byte, size)
}

func freeBody(body []byte) { bodies.Put(&body) }

type response struct {
	status     int // 0 unless the head has arrived.
	body       []byte
	leader     string // The header Kvd-Leader.
	isMsgpack  bool
	isReusable bool // The connection can carry another request.
}

// read receives a response, and reports the progress of a result to a.
func (c *conn) read(a *attempt) (got response, err error) {
	head, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return got, err
	}
	got.status, got.leader = head.StatusCode, head.Header.Get("Kvd-Leader")
	body, size := io.Reader(head.Body), head.ContentLength
	if got.status == http.StatusOK { // Repeated errors must not extend a deadline.
		body = &transfer{Reader: body, attempt: a, began: time.Now(), size: size, isResponse: true}
	}
	if size >= 0 && size <= maxAllocated && head.Body != http.NoBody {
		got.body = newBody(size)
		_, err = io.ReadFull(body, got.body)
	} else {
		got.body, err = io.ReadAll(body)
	}
	// Gateways may rewrite Content-Type. JSON is text, and a MessagePack map begins above 0x7f.
	got.isMsgpack = got.status == http.StatusOK && len(got.body) > 0 && got.body[0] > 0x7f
	got.isReusable = !head.Close && got.status >= 200 && c.reader.Buffered() == 0
	return got, err
}
