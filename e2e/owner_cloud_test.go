//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/all"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

const ownerPassphrase = "the passphrase of the backups"

// ownerCloud is a development agent with two regions. Its methods expand the variables in their arguments.
type ownerCloud struct {
	*agent
	vars map[string]string
}

func newOwnerCloud(t *testing.T) *ownerCloud {
	config := filepath.Join(t.TempDir(), "vpn.hcl")
	require.NoError(t, os.WriteFile(config, []byte(`server {
		vpn {
			image  = "kilonova-guest"
			flavor = "m1.tiny"
		}
	}`), 0o600))
	return &ownerCloud{newDev(t, "-driver", "fake", "-regions", "2", "-config", config), map[string]string{}}
}

// addShop creates the project shop with the member alice.
func (c *ownerCloud) addShop() {
	c.vars["project"] = c.do("admin", "project create -t {{.id}} shop", "")
	c.vars["user"] = c.do("admin", "user create -project shop -password-stdin -t {{.id}} alice", "kilonova")
}

// enter sends the following requests to a region.
func (c *ownerCloud) enter(region string) {
	c.vars["region"] = region
	c.vars["url"] = c.do("admin", "region list -t {{range.}}{{if.local}}{{.url}}{{end}}{{end}}", "")
}

// do repeats a request until it succeeds, and returns its output.
func (c *ownerCloud) do(user, request, body string) (out string) {
	c.t.Helper()
	eventually(c.t, 30*time.Second, request, func() (err error) {
		out, err = c.try(user, request, body)
		return err
	})
	return out
}

// try sends a request in the form of testdata/owned.tsv. It returns stderr for a command without other output.
func (c *ownerCloud) try(user, request, body string) (string, error) {
	variable := func(name string) string { return c.vars[name] }
	args := strings.Fields(os.Expand(request, variable))
	body = os.Expand(body, variable)
	switch args[0] {
	case "ec2":
		return c.signed(user, "ec2", http.MethodGet, "/?Version=2016-11-15&Action="+args[1], "")
	case "s3":
		return c.signed(user, "s3", args[1], args[2], body)
	case http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete:
		versions := map[string]string{"compute": "2.96", "volume": "3.71", "placement": "1.20"}
		args = append([]string{"api", "-microversion=" + versions[strings.Split(args[1], "/")[1]]}, args...)
		if body != "" {
			args = append(args, "-body", "-")
		}
	}
	bin, err := binary()
	require.NoError(c.t, err)
	cmd := exec.CommandContext(c.t.Context(), bin, args...)
	cmd.Env = []string{"OS_AUTH_URL=" + cmp.Or(c.vars["url"], c.url()) + "/identity/v3", "OS_USERNAME=" + user,
		"OS_PASSWORD=kilonova", "OS_PROJECT_NAME=" + strings.Replace(user, "alice", "shop", 1),
		"OS_USER_DOMAIN_NAME=Default", "OS_PROJECT_DOMAIN_NAME=Default", "KILONOVA_REGION=" + c.vars["region"],
		"KILONOVA_PASSPHRASE=" + ownerPassphrase}
	var notes strings.Builder
	cmd.Dir = c.dir
	cmd.Stdin, cmd.Stderr = strings.NewReader(body), &notes
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s%s", err, out, &notes)
	}
	return cmp.Or(strings.TrimSpace(string(out)), notes.String()), nil
}

// signed sends a request with a key whose id and secret are the user's name.
func (c *ownerCloud) signed(user, service, method, path, body string) (string, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.vars["url"]+path, strings.NewReader(body))
	require.NoError(c.t, err)
	hash := awssign.Hash([]byte(body))
	r.Header.Set("X-Amz-Content-Sha256", hash)
	key := sdk.Credentials{AccessKeyID: user, SecretAccessKey: user}
	require.NoError(c.t, v4.NewSigner().SignHTTP(c.t.Context(), key, r, hash, service, "us-east-1", time.Now()))
	response, err := http.DefaultClient.Do(r)
	require.NoError(c.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusNoContent {
		return "", fmt.Errorf("%s: %s", response.Status, text)
	}
	return string(text), err
}

// addKey creates the key for signed.
func (c *ownerCloud) addKey(name, user, project string) {
	blob := fmt.Sprintf(`{"access": %q, "secret": %[1]q}`, name)
	c.do("admin", "POST /identity/v3/credentials",
		fmt.Sprintf(`{"credential": {"type": "ec2", "user_id": %q, "project_id": %q, "blob": %q}}`, user, project, blob))
}

// fill sends the requests of testdata/owned.tsv.
func (c *ownerCloud) fill() {
	text, err := os.ReadFile("testdata/owned.tsv")
	require.NoError(c.t, err)
	for line := range strings.SplitSeq(string(text), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		fields := append(strings.Split(line, "\t"), "", "")
		name, path, _ := strings.Cut(fields[3], "=")
		c.vars[name] = c.valueAt(c.do(fields[0], fields[1], fields[2]), path)
	}
}

func (c *ownerCloud) valueAt(answer, path string) string {
	if path == "" {
		return answer
	}
	element := regexp.MustCompile("<" + path + ">(.*?)<").FindStringSubmatch(answer)
	if element != nil {
		return element[1]
	}
	var v any
	require.NoError(c.t, json.Unmarshal([]byte(answer), &v), answer)
	for step := range strings.SplitSeq(path, ".") {
		if step == "0" {
			v = v.([]any)[0]
		} else {
			v = v.(map[string]any)[step]
		}
	}
	return v.(string)
}

// tablesWith returns the tables of a region in which a row has the value of a variable anywhere.
func (c *ownerCloud) tablesWith(region, variable string) (tables []string) {
	path := filepath.Join(c.t.TempDir(), "state.snap")
	c.do("admin", "operator snapshot save -region "+region+" "+path, "")
	data, err := os.ReadFile(path)
	require.NoError(c.t, err)
	file, err := backup.Parse(data)
	require.NoError(c.t, err)
	content, err := file.Open(ownerPassphrase)
	require.NoError(c.t, err)
	store := state.NewStore()
	require.NoError(c.t, store.Restore(bytes.NewReader(content.State)))
	for _, table := range state.TableNames() {
		for row := range state.Rows(store.Snapshot(), table) {
			if bytes.Contains(row.Value, []byte(c.vars[variable])) {
				tables = append(tables, table)
			}
		}
	}
	return slices.Compact(tables)
}
