package selinux

import (
	"compress/bzip2"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// logins name users of modules that the test leaves out.
var logins = regexp.MustCompile(`(?m)^\(selinuxuser.*$`)

// debianModule returns a module of Debian's policy as CIL.
func debianModule(t *testing.T, name string) string {
	packed, err := os.Open("/usr/share/selinux/default/" + name + ".pp.bz2")
	if err != nil {
		testtool.Missing(t, "selinux-policy-default: "+err.Error())
	}
	defer packed.Close()
	convert := exec.Command("/usr/libexec/selinux/hll/pp")
	convert.Stdin = bzip2.NewReader(packed)
	text, err := convert.Output()
	require.NoError(t, err)
	return logins.ReplaceAllString(string(text), "")
}

// The module compiles with a real policy, and defines the contexts of this package.
func TestModuleCompiles(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	if _, err := exec.LookPath("secilc"); err != nil {
		testtool.Missing(t, err.Error())
	}
	policy := debianModule(t, "base") + debianModule(t, "virt") + debianModule(t, "qemu")
	for i, context := range []string{Instance, VolumeFile, VolumeListener} {
		parts := strings.ReplaceAll(strings.TrimSuffix(context, ":s0"), ":", " ")
		policy += fmt.Sprintf("(filecon \"/probe%d\" any (%s ((s0) (s0))))\n", i, parts)
	}
	dir := t.TempDir()
	source, contexts := filepath.Join(dir, "policy.cil"), filepath.Join(dir, "contexts")
	require.NoError(t, os.WriteFile(source, []byte(policy), 0o600))
	output, err := exec.Command("secilc", "--disable-neverallow", "-o", filepath.Join(dir, "policy"), "-f", contexts,
		source, "../../packaging/selinux/kilonova.cil").CombinedOutput()
	require.NoError(t, err, "%s", output)
	compiled, err := os.ReadFile(contexts)
	require.NoError(t, err)
	require.Contains(t, string(compiled), "/var/lib/kilonova/drivers/libvirt/instances(/.*)?\t"+Instance)
	require.Contains(t, string(compiled), "/probe2\t"+VolumeListener)
}

func TestWithoutSELinux(t *testing.T) {
	t.Parallel()
	p := Policy(filepath.Join(t.TempDir(), "none"))
	require.False(t, p.Enforcing())
	require.False(t, p.HasModule())
	require.ErrorIs(t, p.WithSockets(VolumeListener, func() error { return os.ErrExist }), os.ErrExist)
}
