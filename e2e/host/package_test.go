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
	require.Equal(t, "-rw-r--r--\n-rwxr-xr-x", sh.run("rpm -qplv "+rpm+" | cut -c1-10 | grep -v ^d | LC_ALL=C sort -u"))

	root := t.TempDir()
	install := "rpm --root " + root + " --nodeps --noscripts "
	sh.run(install + "--install " + rpm + " 2>&1; " + root + "/usr/bin/kilonova version")
	files, err := packaging.Files(packaging.RPM)
	require.NoError(t, err)
	for _, f := range files {
		text, err := sh.try("cat " + root + f.Path)
		require.NoError(t, err)
		require.Equal(t, strings.TrimSpace(string(f.Data)), text)
	}
	for _, work := range []string{"Go", "github.com/hashicorp/raft@", "spice-html5/COPYING.LESSER"} {
		sh.run("grep '^==> .*" + work + "' " + root + "/usr/share/doc/kilonova/THIRD-PARTY-LICENSES")
	}
	config := root + "/etc/kilonova/kilonova.hcl"
	sh.run("echo '# mine' >" + config)
	sh.run(install + "--upgrade --replacepkgs " + rpm + " 2>&1; grep mine " + config)
}

// TestInstall has bash.
func TestCompletions(t *testing.T) {
	sh, root := &shell{t, "here", []string{"sh", "-c"}}, t.TempDir()
	sh.run("dpkg-deb -x " + built(t, "package/kilonova_*_linux_amd64.deb") + " " + root)
	in := "cd " + root + "/usr/share; export HOME=$PWD PATH=$PWD/../bin:$PATH; "
	require.Equal(t, "check",
		sh.run(in+`fish -N -c 'source fish/vendor_completions.d/kilonova.fish; complete -C "kilonova host che"'`))
	sh.run(in + `timeout 60 zsh -fc 'zmodload zsh/zpty; zpty user zsh -fi
		zpty -w user "fpath+=($PWD/zsh/vendor-completions); autoload compinit; compinit -u -D"
		zpty -w user "$(printf "kilonova ho\tche\t-help")"
		zpty -r -m user out "*Usage: kilonova host check*"'`)
}

// The machines of the other tests have libvirt already, because they reach no mirror. Here apt resolves
// the package's dependencies on a Debian 13 that has nothing.
func TestDependencies(t *testing.T) {
	sh := &shell{t, "here", []string{"sh", "-c"}}
	chosen := func(options string) string {
		return sh.run(`unshare --mount mmdebstrap --simulate --verbose --variant=apt ` + options + ` --include=` +
			built(t, "package/kilonova_*_linux_amd64.deb") + ` trixie /dev/null $DEBIAN_MIRROR 2>&1 |
			sed -nE 's/^Inst (kilonova|libvirt-daemon-system|qemu-system-x86|qemu-utils) .*/\1/p' | sort -u | xargs`)
	}
	require.Equal(t, "kilonova libvirt-daemon-system qemu-system-x86 qemu-utils",
		chosen(`--aptopt='Apt::Install-Recommends "true"'`))
	require.Equal(t, "kilonova", chosen(""), "a server")
}
