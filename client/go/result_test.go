package kvd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var awkwardStrings = []string{"", "plain", `"\`, "\x00\n\x7f", "é€<&>", "\xff\xc3", `{"b64":""}`,
	strings.Repeat("a", 256), strings.Repeat("\xfe", 70000)}

// One result in both forms. The fields new and the last element of the item are unknown.
const (
	packedResult = "\x87\xa2at\x91\x92\x01\xa1x\xa3new\x81\xa1a\x92\xc0\xd9\x01b\xa5token\xc4\x02\xab\x01\xa4next\xc0" +
		"\xa9succeeded\xc3\xa3rev\xcf\x00\x00\x00\x01\x00\x00\x00\x00\xa7results\xdc\x00\x03" +
		"\x81\xa5value\xd1\xfe\xd4\xde\x00\x01\xa7deleted\xc3" +
		"\x81\xa5items\x91\x96\xc5\x00\x01\xff\xc6\x00\x00\x00\x01\"\xcc\xc8\xcd\x03\xe8\xc3\xff"
	jsonResult = `{"at":[{}],"new":{"a":[null,"b"]},"token":"ab01","next":null,"succeeded":true,"rev":4294967296,"results":[
		{"value":-300},{"deleted":true},{"items":[{"key":{"b64":"/w=="},"value":"\"","rev":200,"ttl_ms":1000,"leased":true}]}]}`
)

func TestMessagePackAndJSONGiveTheSameReply(t *testing.T) {
	r := decodeReply([]byte(packedResult), true)
	want(t, reflect.DeepEqual(r, decodeReply([]byte(jsonResult), false)), true)
	want(t, r.Results[0].Value.number, int64(-300))
	want(t, r.Results[2].items()[0], Item{Key: "\xff", Value: `"`, Rev: 200, TTL: time.Second, Leased: true})
}

func TestMalformedMessagePackIsNoResult(t *testing.T) {
	const head = "\x82\xa2at\x90"
	bodies := []string{packedResult + "\x00", "\x80", "<html>", jsonResult, head + "\xa3rev\xa1x", head + "\xa1x\xc1",
		head + "\xa5items\xdd\xff\xff\xff\xff", head + "\xa5items\x91\x92\xa0\xa0", head + "\xa5value\x90",
		head + "\xa7results\x91\x81\xa7results\x90"}
	for length := range []byte(packedResult) {
		bodies = append(bodies, packedResult[:length])
	}
	for _, body := range bodies {
		if decodeReply([]byte(body), true) != nil {
			t.Errorf("%q was accepted", body)
		}
	}
	for i := 0; i < 256*len(packedResult); i++ { // No single wrong byte causes a panic.
		body := []byte(packedResult)
		body[i/256] = byte(i)
		decodeReply(body, true)
	}
}

func TestAGatewaysPageIsNoResultWhateverItsType(t *testing.T) {
	for _, status := range []int{200, 204, 502} {
		for _, contentType := range []string{msgpackType, "text/html"} {
			status, contentType := status, contentType
			gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/hello" {
					node(serving).ServeHTTP(w, r)
					return
				}
				w.Header().Set("Content-Type", contentType)
				w.WriteHeader(status)
				fmt.Fprint(w, "<html>Maintenance</html>")
			}))
			defer gateway.Close()
			c := fake(t, serving, func(string, params) (int, string) { return 200, `{"rev":7}` })
			c.pool.addresses[0].endpoint = gateway.Listener.Addr().String()
			want(t, must(c.Put(ctx, "k", "v")), int64(7))
		}
	}
}

func TestRequestsAreJSONWithAnyBytes(t *testing.T) {
	for _, s := range awkwardStrings {
		var got struct{ Then [][]data }
		text := must(appendField([]byte("{"), "then", []Op{OpPut(s, s), {}}))
		want(t, json.Unmarshal(append(bytes.TrimSuffix(text, []byte(",")), '}'), &got), nil)
		want(t, reflect.DeepEqual(got.Then, [][]data{{"put", data(s), data(s)}, nil}), true)
	}
	want(t, fake(t, serving).Call(ctx, "kv.put", params{"key": make(chan int)}, nil), ErrNotApplied)
}

func TestResultsAreTheSameThroughAGatewayThatDropsAccept(t *testing.T) {
	for _, contentType := range []string{msgpackType, "application/json"} {
		direct, p := cluster(t)
		contentType := contentType
		var others atomic.Int64
		gateway := httptest.NewServer(&httputil.ReverseProxy{
			Director: func(r *http.Request) {
				r.URL.Scheme, r.URL.Host = "http", direct.login.endpoints[0]
				if contentType != msgpackType {
					r.Header.Del("Accept")
				}
			},
			ModifyResponse: func(r *http.Response) error {
				if r.StatusCode == 200 && r.Request.URL.Path != "/v1/hello" && r.Header.Get("Content-Type") != contentType {
					others.Add(1)
				}
				r.Header.Set("Content-Type", r.Header.Get("Content-Type")+"; charset=UTF-8")
				return nil
			},
		})
		defer gateway.Close()
		c := must(New(Config{Endpoints: gateway.Listener.Addr().String(), Timeout: time.Minute}))
		for i, value := range awkwardStrings {
			key := fmt.Sprint(p, i, "\xff\"")
			item := Item{Key: key, Value: value, Rev: must(c.Put(ctx, key, value))}
			want(t, must(c.Get(ctx, key)), item)
			read := must(c.Txn(ctx, Txn{Then: []Op{OpGet(key), OpRange(key, key+"\x00")}})).Results
			want(t, [2]Item{read[0].Item, read[1].Items[0]}, [2]Item{item, item})
			want(t, must(c.CAS(ctx, key, value+"x", "")), false)
			want(t, must(c.Delete(ctx, key)), true)
		}
		want(t, must(c.Incr(ctx, p, math.MinInt64, TTL(time.Hour))), int64(math.MinInt64))
		want(t, c.Range(ctx, p, func(item Item) error { want(t, item.TTL.Round(time.Hour), time.Hour); return nil }), nil)
		want(t, [2]int64{must(c.Count(ctx, p)), must(c.DeletePrefix(ctx, p))}, [2]int64{1, 1})
		want(t, others.Load(), int64(0))
	}
}
