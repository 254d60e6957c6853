package qemuimg

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFindOnWindows(t *testing.T) {
	t.Setenv("PATH", "")
	program, advice := find("windows", "programs")
	require.Equal(t, filepath.Join("programs", "qemu", "qemu-img.exe"), program)
	require.Contains(t, advice, "QEMU for Windows")
}
