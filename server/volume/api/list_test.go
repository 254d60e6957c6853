package api

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzLists sends a parameter to every list. None may fail, and none may show a user a host.
func FuzzLists(f *testing.F) {
	for _, seed := range [][2]string{{"metadata", `{u'a\\': "b\"", 'c': 'd"'}`}, {"metadata", "null"}, {"size~", "1"},
		{"extra_specs", "{'"}, {"created_at", "gt:,lt"}, {"sort", "metadata,bootable:ASC,"}, {"sort_dir", ":"},
		{"offset", "99999999999999999999"}, {"availability_zone", "nova"}, {"host~", "host"}, {"all_tenants", ""}} {
		f.Add(seed[0], seed[1])
	}
	c := newCloud(f)
	c.run(`volume v "metadata":{"k":"v"}
volume w
member POST /snapshots {"snapshot":{"volume_id":"$v"}} -> 202
fail $v
member POST /backups {"backup":{"volume_id":"$v"}} -> 202
member POST /attachments {"attachment":{"volume_uuid":"$w","connector":{"host":"host-x"}}} -> 200`)
	f.Fuzz(func(t *testing.T, key, value string) {
		c.t = t
		query := "?" + url.Values{key: {value}}.Encode()
		for _, list := range []string{"/volumes/detail", "/snapshots/detail", "/backups/detail", "/attachments/detail",
			"/volume-transfers/detail", "/messages", "/types", "/qos-specs"} {
			require.Less(t, c.send("admin", http.MethodGet, list+query, "").Code, 500, list)
			w := c.send("member", http.MethodGet, list+query, "")
			require.Less(t, w.Code, 500, list)
			if w.Code == http.StatusOK {
				require.NotContains(t, w.Body.String(), "host-", list)
			}
		}
	})
}
