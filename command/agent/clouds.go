package agent

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// credential is a user's login for clouds.yaml and openrc.
type credential struct {
	cloud, user, password, project string
}

// invoker is the user who called sudo. Files that root writes for that user must be readable for
// them.
type invoker struct{ uid, gid int }

// whoCalledSudo returns nil without sudo, or if this process cannot change the owner of files.
func whoCalledSudo(euid int, getenv func(string) string) (*invoker, error) {
	if text := getenv("SUDO_UID"); euid != 0 || text == "" || text == "0" {
		return nil, nil
	}
	var ids [2]int
	for i, name := range []string{"SUDO_UID", "SUDO_GID"} {
		n, err := strconv.ParseUint(getenv(name), 10, 32)
		if err != nil || n == math.MaxUint32 { // chown takes it as -1, which changes nothing
			return nil, fmt.Errorf("invalid %s %q (want the number that sudo sets, or SUDO_UID unset)", name,
				getenv(name))
		}
		ids[i] = int(n)
	}
	return &invoker{ids[0], ids[1]}, nil
}

// admit lets the invoker pass through a directory that only root may use. The invoker still cannot
// list it. The directory keeps its owner: otherwise the invoker could plant links where root is
// about to write.
func (v *invoker) admit(dir string) error {
	if v == nil {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	info, err := d.Stat()
	if err != nil {
		return err
	}
	if !ownedByRoot(info) || info.Mode().Perm()&0o077 != 0 { // keep permissions that the operator chose
		return nil
	}
	return errors.Join(d.Chown(-1, v.gid), d.Chmod(0o710))
}

// write atomically replaces a file with one that only the invoker can read, or without an invoker
// only the agent's user. The file gets its owner before its final name, so that chown cannot follow
// a link there.
func (v *invoker) write(path string, data []byte) error {
	if v == nil {
		return secretfile.Install(path, data)
	}
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	_, err = tmp.Write(data)
	if err = errors.Join(err, tmp.Chown(v.uid, v.gid), tmp.Chmod(0o600), tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return atomicfile.Rename(tmp.Name(), path)
}

// writeClouds writes clouds.yaml and openrc into dir, and returns the path of clouds.yaml.
// Both hold passwords: only the user who called sudo can read them, or else the agent's user. The former
// also gets a copy of caFile there, named caCopy. others are further regions.
func writeClouds(dir, authURL, region, caFile, caCopy string, creds []credential, others ...string) (string, error) {
	v, err := whoCalledSudo(os.Geteuid(), os.Getenv)
	if err != nil {
		return "", err
	}
	return writeCloudsFor(v, dir, authURL, region, caFile, caCopy, creds, others...)
}

// WriteAdminClouds writes clouds.yaml and openrc for the user admin into dir, as writeClouds does.
func WriteAdminClouds(dir, authURL, region, caFile, password string) error {
	_, err := writeClouds(dir, authURL, region, caFile, "clouds-ca.pem", // an operator may have a ca.pem there
		[]credential{{AdminCloud, "admin", password, "admin"}})
	return err
}

func writeCloudsFor(v *invoker, dir, authURL, region, caFile, caCopy string, creds []credential,
	others ...string) (string, error) {
	if err := v.admit(dir); err != nil {
		return "", err
	}
	if v != nil && caFile != "" { // it can be in a directory with keys, which stays closed to the invoker
		b, err := os.ReadFile(caFile)
		if err != nil {
			return "", err
		}
		caFile = filepath.Join(dir, caCopy)
		if err := v.write(caFile, b); err != nil {
			return "", err
		}
	}
	clouds := map[string]any{}
	for _, c := range creds {
		cloud := map[string]any{
			"auth": map[string]any{"auth_url": authURL, "username": c.user, "password": c.password,
				"project_name":     c.project,
				"user_domain_name": "Default", "project_domain_name": "Default"},
			"region_name": region, "identity_api_version": 3, "interface": "public",
		}
		if others != nil { // the SDK of OpenStack refuses a region that is not listed
			cloud["regions"] = append([]string{region}, others...)
		}
		if caFile != "" {
			cloud["cacert"] = caFile
		}
		clouds[c.cloud] = cloud
	}
	b, err := yaml.Marshal(map[string]any{"clouds": clouds})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "clouds.yaml")
	if err := v.write(path, b); err != nil {
		return "", err
	}
	return path, v.write(filepath.Join(dir, "openrc"), []byte(openrc(authURL, region, caFile, creds[0])))
}

func openrc(authURL, region, caFile string, c credential) string {
	var b strings.Builder
	set := func(k, v string) { fmt.Fprintf(&b, "export %s='%s'\n", k, strings.ReplaceAll(v, "'", `'\''`)) }
	b.WriteString("unset OS_CLOUD\n")
	set("OS_AUTH_URL", authURL)
	set("OS_USERNAME", c.user)
	set("OS_PASSWORD", c.password)
	set("OS_PROJECT_NAME", c.project)
	set("OS_USER_DOMAIN_NAME", "Default")
	set("OS_PROJECT_DOMAIN_NAME", "Default")
	set("OS_REGION_NAME", region)
	set("OS_IDENTITY_API_VERSION", "3")
	if caFile != "" {
		set("OS_CACERT", caFile)
	}
	return b.String()
}
