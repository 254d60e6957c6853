//go:build e2e

package host

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/version"
)

const makeRelease = "make -s release TARGETS=linux/amd64 KEY=publisher"

// newPublisher returns a shell in a clone of the last commit, with a keyring of its own, and the clone's path.
func newPublisher(t *testing.T) (*shell, string) {
	dir := t.TempDir()
	sh := &shell{t, "publisher", []string{"env", "-C", dir, "GNUPGHOME=" + t.TempDir(), "bash", "-c"}}
	t.Cleanup(func() { sh.run("gpgconf --kill all") })
	checkout, err := filepath.Abs("../..")
	require.NoError(t, err)
	sh.run("git clone -q --no-tags " + checkout + ` .
		git config user.name test; git config user.email test@example.com
		for name in publisher other; do
			gpg -q --batch --passphrase '' --quick-generate-key "$name <$name@example.com>" ed25519 sign
		done`)
	return sh, dir
}

func TestRelease(t *testing.T) {
	sh, dir := newPublisher(t)
	require.Contains(t, sh.refuse("make -s release"), "missing KEY")
	require.Contains(t, sh.refuse("make -s release KEY=stranger"), "no secret key")
	require.Contains(t, sh.refuse("make -s release KEY=example.com"), "several keys")
	require.Contains(t, sh.refuse("touch new; "+makeRelease), "?? new")
	sh.run(`sed -i 's/Prerelease = ".*"/Prerelease = "dev"/' version/version.go; git add -A; git commit -qm dev`)
	require.Contains(t, sh.refuse(makeRelease), "development version")
	sh.run("rm .ci/passes.jsonl") // its passes may hold for this commit
	sh.run(`sed -i 's/Prerelease = ".*"/Prerelease = ""/' version/version.go; git commit -qam release`)
	require.Contains(t, sh.refuse(makeRelease), "outdated: ")
	tag := "git tag --force v" + version.Version
	require.Contains(t, sh.refuse(tag+" HEAD~; "+makeRelease), "tag of another commit")
	sh.run("test ! -e build/release; git tag --delete v" + version.Version)

	// A suite cannot have passed while its own test runs, so this clone has none.
	sh.run("echo 'func init() { table = nil }' >>internal/suites/table.go; git commit -qam 'no suites'")
	sh.run(makeRelease)
	sums := sh.run(`cd build/release/packages; gpg --verify SHA256SUMS.asc SHA256SUMS
		sha256sum --quiet --check SHA256SUMS; cat SHA256SUMS`)
	require.Contains(t, sums, "kilonova_"+version.Version+"_linux_amd64.deb")
	for _, line := range []string{`kilonova\tgo\tstdlib\tgo1`, `kilonova\tgo\tgithub.com/hashicorp/raft\tv.*\th1:`,
		`kilonova\tnpm\tpreact\t.*\tsha512-`, `kilonova-driver-vmware\tgo\tgithub.com/vmware/govmomi\t`} {
		sh.run("grep -P '^" + line + "' build/release/packages/components.tsv")
	}
	sh.run("grep -F 'Kilonova " + version.Version + "' build/release/site/index.html")
	installOnStockDebian(sh, filepath.Join(dir, "build/release/apt"))

	// The second run has nothing compiled, and another builder's settings.
	sh.run(tag + "; umask 077; TZ=Asia/Tokyo GOCACHE=" + t.TempDir() + " " + makeRelease)
	require.Equal(t, sums, sh.run("cat build/release/packages/SHA256SUMS"))
}

// installOnStockDebian runs the manual's commands in a new root file system of Debian 13.
func installOnStockDebian(sh *shell, repository string) {
	t := sh.t
	server := httptest.NewServer(http.FileServer(http.Dir(repository)))
	defer server.Close()
	page, err := os.ReadFile("../../website/docs/install.md")
	require.NoError(t, err)
	section := regexp.MustCompile("(?s)## Install from the apt repository\n.*?\n##").FindString(string(page))
	text := "unset GNUPGHOME; REPOSITORY=" + server.URL + "\n"
	for _, block := range regexp.MustCompile("(?s)```\n(.*?)```").FindAllStringSubmatch(section, -1) {
		text += block[1]
	}
	text += "kilonova version; id kilonova"
	script := filepath.Join(t.TempDir(), "install")
	require.NoError(t, os.WriteFile(script, []byte(text), 0o600))
	out := sh.run(`set -o pipefail; unshare --mount mmdebstrap --variant=apt --include=sudo \
		--customize-hook='upload ` + script + ` /install' --customize-hook='chroot "$1" sh -e /install' \
		trixie /dev/null $DEBIAN_MIRROR 2>&1 | tail -n 30`)
	require.Contains(t, out, "Kilonova "+version.Version+" (")
}
