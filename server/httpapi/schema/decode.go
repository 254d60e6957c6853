package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ErrMalformed is Nova's error for a body that is not JSON, and for an action without exactly one
// key.
var ErrMalformed = structs.Errorf(structs.KindInvalid, "Malformed request body")

// MaxDepth limits how deeply a body nests objects and lists. Checks of deeper values would take more than
// linear time.
const MaxDepth = 64

var errTooDeep = structs.Errorf(structs.KindInvalid, "Malformed request body: it is nested more than %d levels deep",
	MaxDepth)

// errNotUTF8 is the error for invalid UTF-8. encoding/json would replace it silently.
var errNotUTF8 = errors.New("invalid UTF-8")

// Decode decodes a JSON body. It returns the value, to validate it, and the text for the handler to
// decode: if an object repeats a key, the last value counts, and the text is replaced by one
// without the others. Decoding the original text into a struct would merge values that were not
// validated.
func Decode(body []byte) (value any, text []byte, err error) {
	keys, depth := shapeOf(body)
	if depth > MaxDepth {
		return nil, nil, errTooDeep
	}
	if value, err = decodeJSON(body); err != nil {
		return nil, nil, ErrMalformed
	}
	if keys == keysOf(value) {
		return value, body, nil
	}
	text, err = json.Marshal(value)
	return value, text, err
}

// decodeJSON decodes exactly one value. Numbers keep their spelling.
func decodeJSON(text []byte) (any, error) {
	if !utf8.Valid(text) {
		return nil, errNotUTF8
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("text after the value")
	}
	if mayHaveExponent(text) && hugeNumber(v) {
		return nil, errors.New("number out of range")
	}
	return v, nil
}

// mayHaveExponent is a fast check that rules out exponents in most texts.
func mayHaveExponent(text []byte) bool {
	for i := 1; i+1 < len(text); i++ {
		if c := text[i]; (c == 'e' || c == 'E') && text[i-1] >= '0' && text[i-1] <= '9' {
			return true
		}
	}
	return false
}

// hugeNumber reports whether a value has numbers beyond the range of floats. Comparing them exactly
// would take time and memory in proportion to their value.
func hugeNumber(v any) bool {
	switch n := v.(type) {
	case json.Number:
		i := strings.IndexAny(n.String(), "eE")
		if i < 0 {
			return false
		}
		exp, err := strconv.Atoi(n.String()[i+1:])
		return err != nil || exp > 400 || exp < -400
	case []any:
		return slices.ContainsFunc(n, hugeNumber)
	case map[string]any:
		for _, e := range n {
			if hugeNumber(e) {
				return true
			}
		}
	}
	return false
}

// shapeOf counts the keys in a JSON text, which are the colons outside of strings, and its levels.
func shapeOf(text []byte) (keys, depth int) {
	level, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case quoted:
		case c == ':':
			keys++
		case c == '{' || c == '[':
			level++
			depth = max(depth, level)
		case c == '}' || c == ']':
			level--
		}
	}
	return keys, depth
}

// keysOf counts the keys of a decoded value.
func keysOf(v any) int {
	n := 0
	switch v := v.(type) {
	case map[string]any:
		n = len(v)
		for _, e := range v {
			n += keysOf(e)
		}
	case []any:
		for _, e := range v {
			n += keysOf(e)
		}
	}
	return n
}
