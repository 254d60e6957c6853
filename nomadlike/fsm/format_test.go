package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

type grown struct {
	Old      string
	Needed   string `codec:",omitempty" since:"2"`
	Optional string `codec:",omitempty" since:"2,drop"`
	List     []*grown
	Map      map[string]grown
}

func applyGrown(*state.Txn, *grown) (None, error) { return None{}, nil }

var (
	oldCommand = Register(30001, "old", applyGrown)
	newCommand = Register(30002, "new", applyGrown).Since(FormatTrust)
)

func TestFit(t *testing.T) {
	t.Parallel()
	nested := func(v grown) []byte {
		body, err := structs.Encode(grown{List: []*grown{nil, {Map: map[string]grown{"key": v}}}})
		require.NoError(t, err)
		return body
	}
	got, err := Fit(FormatFirst, oldCommand.Type, nested(grown{Old: "kept", Optional: "dropped"}))
	require.NoError(t, err)
	require.Equal(t, nested(grown{Old: "kept"}), got)

	_, err = Fit(FormatFirst, newCommand.Type, got)
	require.ErrorContains(t, err, "new is not available")
	full := nested(grown{Needed: "x", Optional: "y"})
	_, err = Fit(FormatFirst, oldCommand.Type, full)
	require.ErrorContains(t, err, "Needed in old is not available")

	got, err = Fit(FormatTrust, newCommand.Type, full)
	require.NoError(t, err)
	require.Equal(t, full, got)
}
