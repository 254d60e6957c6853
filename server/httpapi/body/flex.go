package body

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
)

// FlexInt is an integer that may come as a string of digits.
type FlexInt int64

// UnmarshalJSON reads either form; a number too large for int64 becomes the largest, which every
// bound refuses.
func (n *FlexInt) UnmarshalJSON(b []byte) error {
	v, err := strconv.ParseInt(strings.Trim(string(b), `"`), 10, 64)
	if err != nil && !strings.Contains(err.Error(), "out of range") {
		return err
	}
	*n = FlexInt(v)
	return nil
}

// FlexBool is a boolean that may come as one of the words of Nova's boolean parameters.
type FlexBool bool

// UnmarshalJSON reads either form; a word that stands for neither is false, as the schema let it
// through.
func (v *FlexBool) UnmarshalJSON(b []byte) error {
	on, _ := oslo.ParseBool(strings.Trim(string(b), `"`))
	*v = FlexBool(on)
	return nil
}

// FlexText is a string that may come as a number.
type FlexText string

// UnmarshalJSON reads either form; null is "".
func (t *FlexText) UnmarshalJSON(b []byte) error {
	if bytes.Equal(b, []byte("null")) {
		return nil
	}
	if len(b) > 0 && b[0] == '"' {
		var s string
		err := json.Unmarshal(b, &s)
		*t = FlexText(s)
		return err
	}
	*t = FlexText(b)
	return nil
}

// Optional tells a key that is absent from one that is null.
type Optional[T any] struct {
	Set   bool
	Value *T // nil is null
}

// UnmarshalJSON is only called for a key that is there.
func (o *Optional[T]) UnmarshalJSON(b []byte) error {
	o.Set = true
	if bytes.Equal(b, []byte("null")) {
		return nil
	}
	o.Value = new(T)
	return Unmarshal(b, o.Value)
}
