package guestdata

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestCheckProxied(t *testing.T) {
	t.Parallel()
	const (
		secret   = "s3cret"
		instance = "i-1"
		// printf i-1 | openssl dgst -sha256 -hmac s3cret
		signature = "7413ac3c3c6280e254f452677b01835fa69cb624d284e5a6c0e8ed3a657f4484"
	)
	good := func() http.Header {
		h := http.Header{}
		h.Set("X-Instance-ID", instance)
		h.Set("X-Tenant-ID", "p")
		h.Set("X-Instance-ID-Signature", signature)
		h.Set("X-Forwarded-For", "10.0.0.5, 192.0.2.1")
		return h
	}
	for _, c := range []struct {
		name   string
		header http.Header
		change func(http.Header)
		secret string
		kind   structs.Kind // 0 for no error
	}{
		{"instance", good(), func(http.Header) {}, secret, 0},
		{"no source", good(), func(h http.Header) { h.Del("X-Forwarded-For") }, secret, 0},
		{"no instance", good(), func(h http.Header) { h.Del("X-Instance-ID") }, secret, structs.KindInvalid},
		{"two instances", good(), func(h http.Header) { h.Add("X-Instance-ID", "2") }, secret, structs.KindInvalid},
		{"joined instances", good(), func(h http.Header) { h.Set("X-Instance-ID", "1,2") }, secret,
			structs.KindInvalid},
		{"no project", good(), func(h http.Header) { h.Del("X-Tenant-ID") }, secret, structs.KindInvalid},
		{"two projects", good(), func(h http.Header) { h.Add("X-Tenant-ID", "q") }, secret, structs.KindInvalid},
		{"no signature", good(), func(h http.Header) { h.Del("X-Instance-ID-Signature") }, secret,
			structs.KindInvalid},
		{"other instance", good(), func(h http.Header) { h.Set("X-Instance-ID", "i-2") }, secret,
			structs.KindForbidden},
		{"other secret", good(), func(http.Header) {}, "other", structs.KindForbidden},
		{"no secret", good(), func(http.Header) {}, "", structs.KindForbidden},
		{"provider", good(), func(h http.Header) { h.Set("X-Metadata-Provider", "x") }, secret, structs.KindInvalid},
	} {
		c.change(c.header)
		p, err := CheckProxied(c.header, c.secret)
		if c.kind != 0 {
			require.Equal(t, c.kind, structs.KindOf(err), "%s: %v", c.name, err)
			continue
		}
		require.NoError(t, err, c.name)
		require.Equal(t, &Proxied{InstanceID: instance, ProjectID: "p"}, p)
	}
}

func TestCheckPassword(t *testing.T) {
	t.Parallel()
	require.NoError(t, (&Guest{}).CheckPassword([]byte(strings.Repeat("a", 1020))))
	require.NoError(t, (&Guest{}).CheckPassword(nil))
	require.True(t, structs.IsKind((&Guest{}).CheckPassword([]byte(strings.Repeat("a", 1021))), structs.KindInvalid))
	require.True(t, structs.IsKind((&Guest{}).CheckPassword([]byte{0xff}), structs.KindInvalid))
	require.True(t, structs.IsKind((&Guest{Password: "x"}).CheckPassword([]byte("y")), structs.KindConflict))
}
