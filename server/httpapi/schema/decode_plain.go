package schema

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"

	"github.com/valyala/fastjson"
)

// maxPlain limits the memory that the parsers keep.
const maxPlain = 4 << 10

var parsers fastjson.ParserPool

// decodePlain is a faster decodeJSON for the usual body: a short one without escapes, exponents or
// repeated keys, on which parsers may disagree. It returns false for any other text.
func decodePlain(text []byte) (any, bool) {
	if len(text) > maxPlain || bytes.IndexByte(text, '\\') >= 0 || !utf8.Valid(text) {
		return nil, false
	}
	p := parsers.Get()
	defer parsers.Put(p)
	parsed, err := p.ParseBytes(text)
	if err != nil || fastjson.ValidateBytes(text) != nil { // the parser alone accepts more than JSON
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
