package command

import (
	"crypto"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/image/signature/signaturetest"
)

func TestSignedImages(t *testing.T) {
	newNetworkCloud(t)
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	signer := signaturetest.New(t, "images", signaturetest.Options{})
	id := do(t, "certificate create -t {{.id}} signer "+file(signer.PEM()))
	do(t, "certificate create binary "+file(string(signer.Certificate.Raw)))
	require.Regexp(t, id+` +signer +CN=images`, do(t, "certificate list"))
	require.Contains(t, refused(t, "certificate create -id "+id+" again "+file(signer.PEM())), "already")
	require.Contains(t, refused(t, "certificate create key "+file("-----BEGIN PRIVATE KEY-----")), "was not sent")

	for name, signed := range map[string]string{"good": "a disk", "false": "another disk"} {
		line := "image create -disk-format raw"
		for key, value := range signer.Sign(t, id, crypto.SHA384, signed) {
			line += " -property " + key + "=" + value
		}
		do(t, strings.Join([]string{line, name, file("a disk")}, " "))
	}
	const run = "instance run -flavor 1 -network none "
	do(t, run+"-image good -trusted-certificate binary a")
	require.Contains(t, refused(t, run+"-image false b"), "the signature does not fit")
	require.Contains(t, refused(t, run+"-image disk -trusted-certificate signer b"), "lacks the properties")
	do(t, "certificate delete signer "+do(t, "certificate status -t {{.id}} binary")[:8])
	require.Equal(t, "[]", do(t, "certificate list -json"))
}
