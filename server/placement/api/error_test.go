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
		Kind: structs.KindConflict, Reason: "placement.concurrent_update", RequestID: "id", Version: 30}, nil))
	require.NoError(t, err)
	require.JSONEq(t,
		`{"errors":[{"status":409,"title":"Conflict","detail":"m","request_id":"id","code":"placement.concurrent_update"}]}`, string(text))

	text, err = json.Marshal(errorFormat{}.Body(&httpapi.Fault{Status: http.StatusNotAcceptable, Message: "m",
		RequestID: "id", Versions: &Versioning}, nil))
	require.NoError(t, err)
	require.JSONEq(t, `{"errors":[{"status":406,"title":"Not Acceptable","detail":"m","request_id":"id",
		"max_version":"1.39","min_version":"1.0"}]}`, string(text))
}
