//go:build !quick

package api

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func TestErrorFormat(t *testing.T) {
	t.Parallel()
	text, err := json.Marshal(errorFormat{}.Body(&httpapi.Fault{Status: http.StatusConflict, Message: "m",
		Kind: structs.KindConflict, RequestID: "id", Version: 30}, nil))
	require.NoError(t, err)
	require.JSONEq(t, `{"conflictingRequest":{"code":409,"message":"m"}}`, string(text))

	h := http.Header{}
	text, err = json.Marshal(errorFormat{}.Body(&httpapi.Fault{Status: http.StatusRequestEntityTooLarge, Message: "m"},
		h))
	require.NoError(t, err)
	require.JSONEq(t, `{"overLimit":{"code":413,"message":"m","retryAfter":"0"}}`, string(text))
	require.Equal(t, "0", h.Get("Retry-After"))
	require.Equal(t, http.StatusBadRequest, errorFormat{}.Status(structs.KindNoCapacity))
}
