//go:build e2e

package host

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/packaging"
)

// No machine here installs the .rpm, so Debian's rpm reads it, and installs it into a directory.
func TestRPM(t *testing.T) {
	sh, rpm := &shell{t, "here", []string{"sh", "-c"}}, built(t, "package/kilonova_*_linux_amd64.rpm")
	sh.run("cd " + filepath.Dir(rpm) + "; sha256sum --check SHA256SUMS; rpm --checksig " + rpm)
	require.Equal(t, "kilonova x86_64", sh.run("rpm -qp --queryformat '%{NAME} %{ARCH}' "+rpm))
	require.NotContains(t, sh.run("rpm -qp --requires "+rpm), "libvirt", "a server can leave it out")
	require.Contains(t, sh.run("rpm -qp --recommends "+rpm), "libvirt-daemon-kvm")
	require.Contains(t, sh.run("rpm -qp --scripts "+rpm+" | grep semodule"), "semodule -i")

	root := t.TempDir()
	install := "rpm --root " + root + " --nodeps --noscripts "
	sh.run(install + "--install " + rpm + " 2>&1; " + root + "/usr/bin/kilonova version")
	files, err := packaging.Files("rpm")
	require.NoError(t, err)
	for _, f := range files {
		text, err := sh.try("cat " + root + f.Path)
		require.NoError(t, err)
		require.Equal(t, strings.TrimSpace(string(f.Data)), text)
	}
	config := root + "/etc/kilonova/kilonova.hcl"
	sh.run("echo '# mine' >" + config)
	sh.run(install + "--upgrade --replacepkgs " + rpm + " 2>&1; grep mine " + config)
}
