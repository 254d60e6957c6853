//go:build e2e

package e2e

import (
	"bufio"
	"crypto/rand"
	"encoding/base32"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

const (
	tokensPath  = "/identity/v3/auth/tokens"
	usersPath   = "/identity/v3/users"
	serversPath = "/compute/v2.1/servers"
)

// The regions of a development agent serve the stock client with one token, also after a restart.
func TestDevRegions(t *testing.T) {
	t.Parallel()
	a := newDev(t, "-driver", "fake", "-regions", "3", "-tls")
	s := newStock(t, a, "kilonova-demo")
	s.quick = true
	s.run("--os-region-name", "RegionTwo", "server", "create", "--flavor", "m1.tiny", "--image", "kilonova-guest", "two")
	for range 2 {
		require.Equal(t, "RegionOne\nRegionThree\nRegionTwo\n", s.run("region", "list", "-f", "value", "-c", "Region"))
		for region, want := range map[string]string{"RegionOne": "", "RegionTwo": "two\n", "RegionThree": ""} {
			require.Equal(t, want, s.run("--os-region-name", region, "server", "list", "-f", "value", "-c", "Name"))
		}
		a.stop()
		a.start()
		a.waitReady()
	}
}

// fill gives a region a flavor and an image.
func (r *cloudRegion) fill() {
	r.t.Helper()
	require.NoError(r.t, os.WriteFile(filepath.Join(r.dir, "disk.raw"), make([]byte, 512), 0o600))
	r.run("flavor", "create", "-memory", "64", "-disk", "1", "small")
	r.run("image", "create", "base", "disk.raw")
}

func TestRegionsConnected(t *testing.T) {
	t.Parallel()
	w := newRegionWorld(t, "west", "")
	east, west, north := w.east, w.west, w.north
	admin := east.login("admin")
	require.NoError(t, north.has(3, " up ", "region", "list"))
	require.NoError(t, north.has(3, "BEGIN CERTIFICATE", "region", "list", "-ca"))
	catalog := func(r *cloudRegion) string {
		body := r.must(200, admin, "GET", "/identity/v3/auth/catalog", "").body
		return body[:strings.Index(body, `"links"`)]
	}
	require.Equal(t, catalog(east), catalog(north))
	west.fill()
	east.run("instance", "run", "-region", "west", "-flavor", "small", "-image", "base", "-network", "none", "there")
	stock := &stock{t: t, quick: true, env: append(east.env(), "OS_AUTH_TYPE=token", "OS_TOKEN="+admin, "OS_USERNAME=",
		"OS_PASSWORD=", "OS_USER_DOMAIN_NAME=")}
	require.Contains(t, stock.run("--os-region-name", "west", "server", "list"), "there")
	require.NotContains(t, stock.run("server", "list"), "there")
	// An address comes before the cloud's region, also if the catalog has another server.
	for list, name := range map[string]string{"instance": "there", "flavor": "small"} {
		require.NoError(t, east.has(1, name, list, "list", "-address", "https://"+west.servers[2].ip+":4746"))
	}

	for i := range 5 { // a write is seen where it was made, and a new user's token everywhere
		name := fmt.Sprint("user-", i)
		id := north.must(201, admin, "POST", usersPath,
			fmt.Sprintf(`{"user": {"name": %q, "password": %q}}`, name, worldPassword)).id()
		north.must(200, admin, "GET", usersPath+"/"+id, "")
		unscoped := east.must(201, "", "POST", tokensPath, `{"auth": {"identity": `+byPassword(name, worldPassword)+`}}`)
		text := unscoped.header.Get("X-Subject-Token")
		west.must(200, text, "GET", "/identity/v3/auth/projects", "")
		north.must(204, admin, "DELETE", tokensPath, "", "X-Subject-Token", text)
		for _, r := range []*cloudRegion{east, north} {
			r.must(401, text, "GET", "/identity/v3/auth/projects", "")
		}
		eventually(t, 2*time.Second, "the revocation reaches the third region", func() error {
			return west.send(text, "GET", "/identity/v3/auth/projects", "").is(401)
		})
	}
	checkForwarding(t, w, admin)

	// The present authority hands over, and each region follows.
	require.Contains(t, west.run("region", "promote", "-json"), `"handed_over": true`)
	east.addUser(admin, "after-promotion")
	north.await("the new user", func() error { return north.has(1, "after-promotion", "user", "list") })
	require.ErrorContains(t, second(west.try("region", "remove", "west")), "is the authoritative one")

	// Only a region that follows is restored without force, and it copies the newer identities again.
	require.NoError(t, os.WriteFile(filepath.Join(w.dir, "phrase"), []byte(worldPassword), 0o600))
	snapshot := func(r *cloudRegion, verb, file string) error {
		return second(r.try("operator", "snapshot", verb, "-passphrase-file", "phrase", file))
	}
	require.NoError(t, errors.Join(snapshot(east, "save", "east.snap"), snapshot(west, "save", "west.snap")))
	west.addUser(admin, "after-backup")
	require.ErrorContains(t, snapshot(west, "restore", "west.snap"), "This region is authoritative")
	require.ErrorContains(t, snapshot(north, "restore", "east.snap"), `is of region "east"`)
	require.NoError(t, snapshot(east, "restore", "east.snap"))
	east.await("the newer user", func() error { return east.has(1, "after-backup", "user", "list") })

	// A removed region learns no new keys, and may return with a token.
	east.run("region", "remove", "north")
	west.must(401, admin, "GET", serversPath, "")
	admin = east.login("admin")
	require.NotContains(t, catalog(west), "north")
	north.must(503, admin, "GET", serversPath, "")
	west.must(401, north.login("admin"), "GET", serversPath, "")
	north.await("the removal", func() error { return north.has(1, "north was removed", "region", "list") })
	north.run("region", "promote")
	north.run("region", "remove", "east")
	north.run("project", "create", "empty")
	own := north.run("project", "create", "-t", "{{.id}}", "own")
	north.must(201, north.login("admin"), "POST", "/network/v2.0/routers", `{"router": {"project_id": "`+own+`"}}`)
	require.ErrorContains(t, north.tryJoin(west), "would lose the projects own, which")
	north.run("region", "remove", "west")
	north.run("project", "delete", "-purge", "own")
	north.join(west)
	north.must(200, admin, "GET", serversPath, "")
	east.await("all servers in gossip", func() error { return east.has(5, "alive", "server", "members", "-wan") })
}

func second[T any](_ T, err error) error { return err }

func checkForwarding(t *testing.T, w *world, admin string) {
	east, west := w.east, w.west
	require.NoError(t, east.has(3, "west-", "host", "status", "-region", "west"))
	require.Contains(t, east.must(400, admin, "GET", "/v1/hosts?region=mars", "").body, "want east or north or west")
	east.must(401, "", "GET", "/v1/hosts?region=west", "")
	chunked, err := w.client.Post(west.url()+tokensPath, "application/json",
		io.LimitReader(rand.Reader, 200_000))
	require.NoError(t, err)
	require.NoError(t, chunked.Body.Close())
	require.Equal(t, 413, chunked.StatusCode)
	east.addUser(admin, "member")
	east.must(403, east.login("member"), "GET", "/v1/hosts?region=west", "")
	west.await("the audit log has the client's address", func() error {
		var log string
		for _, a := range west.servers {
			text, _ := os.ReadFile(filepath.Join(a.dir, "audit", "refusals.log"))
			log += string(text)
		}
		for line := range strings.Lines(log) {
			if strings.Contains(line, `"/v1/hosts"`) && strings.Contains(line, w.wire.outside()) {
				return nil
			}
		}
		return fmt.Errorf("the log is: %s", log)
	})

	// A stream and a blocking query outlast the silence after which a link counts as broken.
	request, err := http.NewRequestWithContext(t.Context(), "GET", east.url()+"/v1/event/stream?region=west", nil)
	require.NoError(t, err)
	request.Header.Set("X-Auth-Token", admin)
	stream, err := w.client.Do(request)
	require.NoError(t, err)
	defer stream.Body.Close()
	index := east.must(200, admin, "GET", "/v1/instances?region=west", "").header.Get("X-Kilonova-Index")
	east.must(200, admin, "GET", "/v1/instances?region=west&wait=5s&index="+index, "")
	west.run("instance", "run", "-flavor", "small", "-image", "base", "-network", "none", "streamed")
	lines := bufio.NewScanner(stream.Body)
	for lines.Scan() && !strings.Contains(lines.Text(), "streamed") {
	}
	require.Contains(t, lines.Text(), "streamed", lines.Err())
}

// within fails the test if f takes longer than the manual says, with a margin for a busy machine.
func within(t *testing.T, limit time.Duration, f func()) {
	t.Helper()
	began := time.Now()
	f()
	require.Less(t, time.Since(began), 2*limit)
}

// Each row of the manual's table of failures.
func TestRegionCutOff(t *testing.T) {
	t.Parallel()
	w := newRegionWorld(t, "west", "identity { lockout_failure_attempts = 2 }")
	east, west, north := w.east, w.west, w.north
	admin := west.login("admin")
	ids := map[string]string{}
	for _, name := range []string{"ann", "disabled", "guessed", "totp"} {
		ids[name] = west.addUser(admin, name)
	}
	ann, revoked, disabled := west.login("ann"), west.login("ann"), west.login("disabled")
	credential := west.must(201, ann, "POST", usersPath+"/"+ids["ann"]+"/application_credentials",
		`{"application_credential": {"name": "app", "secret": "the secret"}}`).id()
	seed := []byte("12345678901234567890")
	west.must(201, admin, "POST", "/identity/v3/credentials", fmt.Sprintf(`{"credential": {"type": "totp", `+
		`"user_id": %q, "blob": %q}}`, ids["totp"], base32.StdEncoding.EncodeToString(seed)))
	project := west.run("project", "list", "-t", `{{range .}}{{.id}}{{end}}`)
	trust := west.must(201, ann, "POST", "/identity/v3/OS-TRUST/trusts", fmt.Sprintf(`{"trust": {"trustor_user_id": %q, `+
		`"trustee_user_id": %q, "project_id": %q, "roles": [{"name": "member"}], "impersonation": false, `+
		`"remaining_uses": 3}}`, ids["ann"], ids["disabled"], project)).id()
	west.fill()

	west.cut(true)
	east.must(200, admin, "PATCH", usersPath+"/"+ids["disabled"], `{"user": {"enabled": false}}`)
	west.run("instance", "run", "-flavor", "small", "-image", "base", "-network", "none", "alone")
	west.must(200, ann, "GET", serversPath, "")
	west.must(200, disabled, "GET", serversPath, "")
	within(t, 2*time.Second, func() { west.must(200, west.login("ann"), "GET", serversPath, "") })
	require.NoError(t, west.tryLogin(fmt.Sprintf(`{"methods": ["token"], "token": {"id": %q}}`, ann)).is(201))
	west.must(201, "", "POST", tokensPath, fmt.Sprintf(`{"auth": {"identity": {"methods": ["application_credential"], `+
		`"application_credential": {"id": %q, "secret": "the secret"}}}}`, credential))
	for _, password := range []string{"wrong", "wrong", worldPassword} {
		require.NoError(t, west.tryLogin(byPassword("guessed", password)).is(401))
	}
	east.login("guessed")
	withCode := strings.Replace(byPassword("totp", worldPassword), `["password"]`, fmt.Sprintf(`["password", "totp"], `+
		`"totp": {"user": {"id": %q, "passcode": %q}}`, ids["totp"], token.Passcode(seed, time.Now())), 1)
	for _, refused := range []answer{west.tryLogin(withCode),
		west.send("", "POST", tokensPath, fmt.Sprintf(`{"auth": {"identity": {"methods": ["token"], "token": {"id": %q}}, `+
			`"scope": {"OS-TRUST:trust": {"id": %q}}}}`, disabled, trust)),
		west.send(admin, "POST", usersPath, `{"user": {"name": "never"}}`),
		west.send("gAAAAA"+strings.Repeat("A", 178), "GET", serversPath, "")} {
		require.NoError(t, refused.is(503))
		require.Contains(t, refused.body, "region east")
	}
	west.must(204, admin, "DELETE", tokensPath, "", "X-Subject-Token", revoked)
	west.must(401, revoked, "GET", serversPath, "")
	east.must(200, revoked, "GET", serversPath, "")
	within(t, 5*time.Second, func() {
		require.Contains(t, east.must(503, admin, "GET", "/v1/hosts?region=west", "").body, "region west")
	})
	east.must(200, admin, "GET", "/v1/hosts?region=north", "")
	require.NoError(t, east.has(1, " down ", "region", "list"))

	west.restart(west.leader()) // the revocation is durable
	west.cut(false)
	north.await("the revocation", func() error { return north.send(revoked, "GET", serversPath, "").is(401) })
	west.await("the disabled user", func() error { return west.send(disabled, "GET", serversPath, "").is(401) })
	require.NoError(t, west.has(0, "never", "user", "list"))
}

// The authoritative region is lost, another one is promoted, and the first returns.
func TestRegionLost(t *testing.T) {
	t.Parallel()
	w := newRegionWorld(t, "", `max_identity_age = "8s"`)
	east, west, north := w.east, w.west, w.north
	admin := east.login("admin")
	north.addUser(admin, "ann")
	ann := north.login("ann")
	east.cut(true)
	lost := east.must(201, admin, "POST", usersPath, `{"user": {"name": "lost"}}`).id()
	east.servers[0].kill()
	north.await("the limit of the age", func() error { return north.send(ann, "GET", serversPath, "").is(503) })
	require.Contains(t, north.tryLogin(byPassword("ann", worldPassword)).body, "serves only administrators")
	north.must(200, admin, "GET", serversPath, "")

	require.Contains(t, west.run("region", "promote", "-json"), `"handed_over": false`)
	north.await("the new authority", func() error { return north.send(ann, "GET", serversPath, "").is(200) })
	north.addUser(admin, "later")
	east.servers[0].start()
	east.cut(false)
	east.await("the former authority follows", func() error { return east.has(1, "later", "user", "list") })
	east.must(404, admin, "GET", usersPath+"/"+lost, "")
	awaitOutput(east.servers[0], "record removed: table=users id="+lost)
	east.addUser(admin, "last")
	west.login("last")
}

// Users are created and deleted while the leaders on both ends are killed in turn.
func TestRegionLeadersKilled(t *testing.T) {
	t.Parallel()
	w := newRegionWorld(t, "east", "")
	east, west := w.east, w.west
	admin := east.login("admin")
	var created, deleted sync.Map
	var count atomic.Int32
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	for writer := range 4 {
		wg.Go(func() {
			for i := 0; !stop.Load(); i++ {
				name := fmt.Sprintf("user-%d-%d", writer, i)
				a := w.north.send(admin, "POST", usersPath, fmt.Sprintf(`{"user": {"name": %q}}`, name))
				if a.status == 201 && i%3 != 0 {
					created.Store(name, true)
					count.Add(1)
				} else if a.status == 201 && w.north.send(admin, "DELETE", usersPath+"/"+a.id(), "").status == 204 {
					deleted.Store(name, true)
				}
			}
		})
	}
	for _, r := range []*cloudRegion{east, west, east, west} {
		more := count.Load() + 8
		r.await("more users", func() error { return map[bool]error{true: fmt.Errorf("too few")}[count.Load() < more] })
		r.restart(r.leader())
	}
	stop.Store(true)
	wg.Wait()
	var original string
	west.await("the same users", func() error {
		var copied string
		var err error
		if original, err = east.try("user", "list", "-json"); err == nil {
			copied, err = west.try("user", "list", "-json")
		}
		if err == nil && strings.ReplaceAll(copied, west.url(), east.url()) != original {
			err = fmt.Errorf("%s\ndiffers from\n%s", copied, original)
		}
		return err
	})
	for users, times := range map[*sync.Map]int{&created: 1, &deleted: 0} {
		for name := range users.Range {
			require.Equal(t, times, strings.Count(original, fmt.Sprintf("%q", name)), name)
		}
	}
}
