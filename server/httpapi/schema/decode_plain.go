package schema

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"

	"github.com/valyala/fastjson"
)

// maxPlain is the size of the largest plain body in bytes. It limits the memory that parsers keep.
const maxPlain = 4 << 10

var parsers fastjson.ParserPool

// decodePlain is a faster decodeJSON for short, valid bodies. It returns false for any other text,
// and for what two parsers may read differently: escapes, exponents and repeated keys.
func decodePlain(text []byte) (any, bool) {
	if len(text) > maxPlain || bytes.IndexByte(text, '\\') >= 0 || !utf8.Valid(text) {
		return nil, false
	}
	// fastjson accepts more than JSON, and its error for a nested text takes megabytes to format.
	if bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) >= fastjson.MaxDepth || !json.Valid(text) {
		return nil, false
	}
	p := parsers.Get()
	defer parsers.Put(p)
	parsed, err := p.ParseBytes(text)
	if err != nil {
		return nil, false
	}
	return plainValue(parsed)
}

// plainValue copies a value out of its parser.
func plainValue(v *fastjson.Value) (value any, ok bool) {
	switch v.Type() {
	case fastjson.TypeObject:
		return plainObject(v.GetObject())
	case fastjson.TypeArray:
		list := make([]any, len(v.GetArray()))
		for i, item := range v.GetArray() {
			if list[i], ok = plainValue(item); !ok {
				return nil, false
			}
		}
		return list, true
	case fastjson.TypeString:
		return string(v.GetStringBytes()), true
	case fastjson.TypeNumber:
		digits := v.MarshalTo(nil)
		return json.Number(digits), !bytes.ContainsAny(digits, "eE")
	case fastjson.TypeNull:
		return nil, true
	}
	return v.GetBool(), true
}

func plainObject(o *fastjson.Object) (map[string]any, bool) {
	object, ok := make(map[string]any, o.Len()), true
	o.Visit(func(key []byte, v *fastjson.Value) {
		if ok {
			object[string(key)], ok = plainValue(v)
		}
	})
	return object, ok && len(object) == o.Len()
}
