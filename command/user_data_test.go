package command

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUserDataArrivesUnchanged(t *testing.T) {
	newNetworkCloud(t)
	launch := func(data string) result {
		return runWith(t, t.Context(), data,
			strings.Fields("instance run -flavor 1 -image disk -network none -user-data - -t {{.id}} a")...)
	}
	for data, warning := range map[string]string{"prod\n": "", strings.Repeat("a", maxUserData): "",
		"#!/bin/sh\r\n": "CRLF", "\ufeff#cloud-config\n": "byte order mark", "\xff\xfe#\x00": "UTF-16"} {
		r := launch(data)
		require.Zero(t, r.code, r.err)
		require.Contains(t, r.err, warning)
		require.Equal(t, warning != "", strings.Contains(r.err, "Warning"))
		require.Contains(t, do(t, "api GET -microversion 2.3 /compute/v2.1/servers/"+strings.TrimSpace(r.out)),
			`user_data": "`+base64.StdEncoding.EncodeToString([]byte(data))+`"`)
	}
	require.Regexp(t, `^.{0,99}49149 bytes.*gzip.*\n$`, launch(strings.Repeat("a", maxUserData+1)).err)
}
