package jsonxml

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var accepted = map[string]string{
	`<os-stop/>`: `{"os-stop": null}`,
	"\ufeff<?xml version='1.0'?>\r\n<reboot xmlns='urn:x' type='HARD'/>\r\n": `{"reboot": {"type": "HARD"}}`,
	`<a><b> x &lt;&#65;<![CDATA[&]]></b><!-- c --><d/></a>`:                  `{"a": {"b": " x <A&", "d": ""}}`,
	`<a json:type="array"><n json:type="number">1</n><b c="d"/></a>`:         `{"a": [1, {"c": "d"}]}`,
	`<document><a json:type="null"/><e json:key="os:x">y</e></document>`:     `{"a": null, "os:x": "y"}`,
}

var refused = map[string]string{
	`<!DOCTYPE a [<!ENTITY e "x">]><a>&e;</a>`:    "DTDs and entities",
	`<a><!ENTITY e "x"></a>`:                      "DTDs and entities",
	`<a>&e;</a>`:                                  "invalid character entity",
	`<?xml version="1.0" encoding="latin1"?><a/>`: "want UTF-8",
	strings.Repeat("<a>", MaxDepth+1):             "levels deep",
	`<a>`:                                         "unexpected EOF",
	`<a/><b/>`:                                    "one root",
	`{"a": 1}`:                                    "one root",
	`<a b="1"><b/></a>`:                           "repeats",
	`<a b="1">text</a>`:                           "both text and fields",
	`<a json:type="number">1, "admin": true</a>`: `no valid "number"`,
	`<a json:type="date"/>`:                      `no valid "date"`,
}

func TestToJSON(t *testing.T) {
	t.Parallel()
	for text, want := range accepted {
		got, err := ToJSON([]byte(text))
		require.NoError(t, err, text)
		assert.JSONEq(t, want, string(got))
	}
	for text, want := range refused {
		_, err := ToJSON([]byte(text))
		assert.ErrorContains(t, err, want, text)
	}
}

func TestJSONSurvives(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`{}`, `{"a": ""}`, `{"document": {"a": 1}}`, `{"a b": {}}`,
		`{"a": [[], {}, null, true, -1.5e3, "", " \r\n"], "\"><x": "</a>]]>&", "": {"xmlns": "ü"}}`} {
		converted, err := FromJSON([]byte(text))
		require.NoError(t, err)
		back, err := ToJSON(converted)
		require.NoError(t, err, "%s", converted)
		assert.JSONEq(t, text, string(back))
	}
}

// FuzzToJSON checks that each accepted document keeps its value on the way to XML and back.
func FuzzToJSON(f *testing.F) {
	for _, seeds := range []map[string]string{accepted, refused} {
		for text := range seeds {
			f.Add([]byte(text))
		}
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		first, err := ToJSON(text)
		if err != nil {
			return
		}
		converted, err := FromJSON(first)
		require.NoError(t, err)
		second, err := ToJSON(converted)
		if err != nil { // attributes have become elements, one level further down
			require.ErrorContains(t, err, "levels deep")
			return
		}
		require.Equal(t, string(first), string(second))
	})
}
