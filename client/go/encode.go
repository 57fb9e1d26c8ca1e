package kvd

import (
	"encoding/base64"
	"encoding/json"
	"reflect"
	"strconv"
	"unicode/utf8"
)

// This file writes the parameters of a request as JSON, and has the JSON form of bytes.

type params map[string]any

// Bytes is a string type for the keys and values in a result of Call.
type Bytes = data

// data is a key or value in JSON: a string, or {"b64": ...} for any bytes.
type data string

func (d data) MarshalJSON() ([]byte, error) { return appendData(nil, string(d)), nil }

func (d *data) UnmarshalJSON(text []byte) error {
	if text[0] == '{' {
		var wrapped struct{ B64 []byte }
		err := json.Unmarshal(text, &wrapped)
		*d = data(wrapped.B64)
		return err
	}
	if text[0] == '"' {
		if inner := string(text[1 : len(text)-1]); isPlain(inner) {
			*d = data(inner)
			return nil
		}
	}
	return json.Unmarshal(text, (*string)(d))
}

var plainBytes = func() (table [256]bool) {
	for c := ' '; c <= '~'; c++ {
		table[c] = c != '"' && c != '\\'
	}
	return table
}()

// isPlain reports whether s is ASCII that needs no escape in a JSON string.
func isPlain(s string) bool {
	for i := 0; i < len(s); i++ {
		if !plainBytes[s[i]] {
			return false
		}
	}
	return true
}

// appendData uses base64 instead of escapes, which can take six times the size.
func appendData(text []byte, s string) []byte {
	if isPlain(s) {
		text = append(text, '"')
		text = append(text, s...)
		return append(text, '"')
	}
	text = append(text, `{"b64":"`...)
	begin := len(text)
	text = append(text, make([]byte, base64.StdEncoding.EncodedLen(len(s)))...)
	base64.StdEncoding.Encode(text[begin:], []byte(s))
	return append(text, `"}`...)
}

// appendValue is like json.Marshal. It writes the types of the client's own requests
// directly, because reflection would take most of a request's CPU time.
func appendValue(text []byte, value any) ([]byte, error) {
	switch v := value.(type) {
	case data:
		return appendData(text, string(v)), nil
	case string:
		if isPlain(v) {
			return appendData(text, v), nil
		}
	case bool:
		return strconv.AppendBool(text, v), nil
	case int64:
		return strconv.AppendInt(text, v, 10), nil
	case Op:
		return appendList(text, v.fields)
	case Compare:
		return appendList(text, v)
	case []Op:
		return appendList(text, v)
	case []Compare:
		return appendList(text, v)
	}
	encoded, err := json.Marshal(value)
	return append(text, encoded...), err
}

func appendList[T any](text []byte, list []T) (_ []byte, err error) {
	if list == nil {
		return append(text, "null"...), nil
	}
	text = append(text, '[')
	for i, element := range list {
		if i > 0 {
			text = append(text, ',')
		}
		if text, err = appendValue(text, element); err != nil {
			return nil, err
		}
	}
	return append(text, ']'), nil
}

// appendField appends a field of an object, and a comma.
func appendField(text []byte, name string, value any) (_ []byte, err error) {
	if text, err = appendValue(text, name); err != nil {
		return nil, err
	}
	text, err = appendValue(append(text, ':'), value)
	return append(text, ','), err
}

// appendNumber is like appendField, for a name that needs no escape.
func appendNumber(text []byte, name string, number int64) []byte {
	text = append(appendData(text, name), ':')
	return append(strconv.AppendInt(text, number, 10), ',')
}

// withData converts the byte slices and strings that package json would alter.
func withData(value any) any {
	v := reflect.ValueOf(value)
	switch _, encodesItself := value.(json.Marshaler); {
	case encodesItself:
	case v.Kind() == reflect.String && !utf8.ValidString(v.String()):
		return data(v.String())
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return data(v.Bytes())
	case v.Kind() == reflect.Slice && !v.IsNil():
		list := make([]any, v.Len())
		for i := range list {
			list[i] = withData(v.Index(i).Interface())
		}
		return list
	}
	return value
}
