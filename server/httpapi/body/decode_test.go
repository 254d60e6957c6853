package body

import (
	"bytes"
	"encoding/json"
	"reflect"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

type named struct {
	Name string `json:"name,omitempty"`
}

type nested struct {
	named
	List     []*named         `json:"list"`
	ByKey    map[string]named `json:"by_key"`
	Optional Optional[named]  `json:"optional"`
	Raw      json.RawMessage  `json:"raw"`
	Kind     string           `json:"kind"`
}

func TestUnmarshalIgnoresKeysInAnotherCase(t *testing.T) {
	t.Parallel()
	const object = `{"n\u0061me": "a" , "NAME": "b", "N\u0061me": 1, "\"": {"name": "c"}}`
	text := []byte(`{"name": "a", "Name": "b", "list": [null, ` + object + `], "LIST": 1, "by_key": {"K": ` + object +
		`}, "optional": ` + object + `, "raw": ` + object + `, "kind": "a", "Kind": "b", "\u212aind": "c"}`)
	sent := bytes.Clone(text)
	var got nested
	require.NoError(t, Unmarshal(text, &got))
	a := named{"a"}
	require.Equal(t, nested{named: a, List: []*named{nil, &a}, ByKey: map[string]named{"K": a},
		Optional: Optional[named]{true, &a}, Raw: json.RawMessage(object), Kind: "a"}, got)
	require.Equal(t, sent, text)
}

// FuzzUnmarshal compares Unmarshal with package json on texts without keys in another case.
func FuzzUnmarshal(f *testing.F) {
	for _, text := range []string{``, `null`, `[{"name": 1}]`, `{"list": {"name": "a"}}`, `{"name": "a"} x`, `{"name"`,
		`{"by_key": [1], "": 2}`, `{"list": [{"x": 1e999}, 1e999]}`, `{"a": 1,}`, `{"a" 1}`, `{"x": "a", 1: 2}`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var got, want nested
		err, wantErr := Unmarshal([]byte(text), &got), json.Unmarshal([]byte(text), &want)
		if !regexp.MustCompile(`[^ -~]|[A-Z\\]`).MatchString(text) {
			require.Equal(t, wantErr == nil, err == nil, "%v, want %v", err, wantErr)
			require.True(t, err != nil || reflect.DeepEqual(got, want), "%+v, want %+v", got, want)
		}
	})
}
