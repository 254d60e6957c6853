package walk

import (
	"crypto"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/image/signature/signaturetest"
)

// TestEveryUseOfAnImageChecksItsSignature goes through the Native, Image, Compute and Block Storage APIs.
func TestEveryUseOfAnImageChecksItsSignature(t *testing.T) {
	t.Parallel()
	w := newWalk(t, "")
	token := w.token(&user{name: "project admin"})
	do := func(line string, status int, body string, args ...any) string {
		t.Helper()
		method, path, _ := strings.Cut(w.expand(line, own), " ")
		a := w.send(request{method: method, path: path, body: w.expand(fmt.Sprintf(body, args...), own), token: token,
			version: "compute 2.100"})
		require.Equal(t, status, a.Code, "%s: %s", line, a.Body)
		w.core.Drive(nil)
		return extract(a, "id") + extract(a, "badRequest.message")
	}
	signer := signaturetest.New(t, "signer", signaturetest.Options{})
	id := do("POST /v1/certificates", http.StatusCreated, `{"pem":%q}`, signer.PEM())
	upload := func(signed string) string {
		properties := signer.Sign(t, id, crypto.SHA256, signed)
		properties["disk_format"], properties["container_format"] = "raw", "bare"
		text, err := json.Marshal(properties)
		require.NoError(t, err)
		image := do("POST /image/v2/images", http.StatusCreated, "%s", text)
		do("PUT /image/v2/images/"+image+"/file", http.StatusNoContent, "data")
		return image
	}
	good, bad := upload("data"), upload("other data")

	const boot = `{"server":{"name":"x","flavorRef":"small","networks":"none",`
	const onVolume = `"block_device_mapping_v2":[{"boot_index":0,"source_type":"image","destination_type":"volume",
		"volume_size":1,"uuid":%q}]}}`
	for _, use := range []struct {
		request, body string
		status        int
	}{
		{"POST /compute/v2.1/servers", boot + `"imageRef":%q}}`, 202},
		{"POST /compute/v2.1/servers", boot + `"trusted_image_certificates":["` + id + `"],"imageRef":%q}}`, 202},
		{"POST /compute/v2.1/servers", boot + onVolume, 202},
		{"POST /volume/v3/volumes", `{"volume":{"size":1,"imageRef":%q}}`, 202},
		{"POST /compute/v2.1/servers/$server/action", `{"rebuild":{"imageRef":%q}}`, 202},
		{"POST /compute/v2.1/servers/$server/action", `{"rescue":{"rescue_image_ref":%q}}`, 200},
	} {
		require.Contains(t, do(use.request, 400, use.body, bad), "the signature does not fit", use.body)
		do(use.request, use.status, use.body, good)
	}
	trusting := boot + `"trusted_image_certificates":["` + id + `"],`
	require.Contains(t, do("POST /compute/v2.1/servers", 400, trusting+`"imageRef":%q}}`, "$image"),
		"lacks the properties")
	require.Contains(t, do("POST /compute/v2.1/servers", 400, trusting+onVolume, good), "booting from volume")

	do("DELETE /v1/certificates/"+id, http.StatusNoContent, "")
	require.Contains(t, do("POST /compute/v2.1/servers", 400, boot+`"imageRef":%q}}`, good), "certificate create")

	do("POST /v1/certificates", http.StatusCreated, `{"pem":%q}`, signer.PEM())
	do("DELETE /identity/v3/projects/$project", http.StatusNoContent, "")
	kept := images.Certificates(w.core.Stale(), structs.ProjectID(w.vars[own]["project"]))
	require.NotEmpty(t, slices.Collect(kept), "only a purge deletes them")
}
