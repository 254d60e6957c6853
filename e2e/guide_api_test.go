//go:build e2e

package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestGuideAPIClients(t *testing.T) {
	t.Parallel()
	a, page := newDev(t, "-driver", "fake"), readPage(t, "api-clients.md")
	page.skip("cloud.Connect", "it is Example in api/cloud")
	page.skip("hello is active", "it is the output of that example")
	page.skip("npm start", "TestGeneratedClientRunsAJob runs that client")
	page.skip("shop is available", "it is the output of that client")
	sh := newLocalShell(t, t.TempDir(), "OS_CLIENT_CONFIG_FILE="+a.dir+"/clouds.yaml", "OS_CLOUD=kilonova-admin")
	page.follow(sh, "PUT /v1/jobs/shop")
	eventually(t, 4*time.Minute, "the slot is available", func() error {
		if out := sh.run("kilonova api GET /v1/jobs/shop/slots"); !strings.Contains(out, `"state": "available"`) {
			return errors.New(out)
		}
		return nil
	})
	for _, path := range []string{"jobs/shop/slots", "instances", "operations", "hosts"} {
		page.follow(sh, "GET /v1/"+path)
	}
	page.follow(sh, "GET /v1/jobs/none", "$ ", "$ ! ")
	page.requireComplete()
}
