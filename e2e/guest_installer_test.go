//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// installerSector is a boot sector for x86. From a CD it copies itself to the first disk and resets the
// machine. It says on the serial line where it came from.
func installerSector() []byte {
	say := func(text string) (code []byte) {
		for _, c := range []byte(text) {
			code = append(code, 0xb0, c, 0xee) // mov al, c; out dx, al
		}
		return code
	}
	halt := []byte{0xf4, 0xeb, 0xfd}
	install := slices.Concat(say("from the CD\n"),
		[]byte{0xb8, 0x01, 0x03, 0xbb, 0x00, 0x7c}, // write one sector from 0x7c00
		[]byte{0xb9, 0x01, 0x00, 0xba, 0x80, 0x00}, // to the first sector of drive 0x80
		[]byte{0xcd, 0x13, 0xb0, 0xfe, 0xe6, 0x64}, // call the BIOS; reset
		halt)
	sector := make([]byte, 2048)
	copy(sector, slices.Concat(
		[]byte{0x31, 0xc0, 0x8e, 0xc0, 0x80, 0xfa, 0x80},   // es = 0; is the boot drive 0x80?
		[]byte{0xba, 0xf8, 0x03, 0x74, byte(len(install))}, // dx = COM1; if so, skip the installation
		install, say("from the disk\n"), halt))
	copy(sector[510:], "\x55\xaa")
	return sector
}

// TestRootVolumeGetsASystemFromACD: the CD boots while the root volume is blank, and the volume after that.
func TestRootVolumeGetsASystemFromACD(t *testing.T) {
	testtool.Need(t, "xorriso")
	t.Parallel()
	f, files := newSite(t, 1, 1), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(files, "boot"), installerSector(), 0o600))
	for name, flags := range map[string]string{"installer": "-b boot -no-emul-boot", "drivers": ""} {
		iso := filepath.Join(t.TempDir(), "cd.iso")
		args := append(strings.Fields("-as mkisofs "+flags), "-o", iso, files)
		out, err := exec.Command("xorriso", args...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		f.cli("image", "create", name, iso)
	}
	f.line("flavor create -vcpus 1 -memory 128 -disk 1 small")
	f.line("instance run -flavor small -network none -root-volume 1 -cdrom installer -cdrom drivers pet")
	eventually(t, time.Minute, "the installer has run once, and then the system", func() error {
		log, err := f.tryCLI("instance", "console", "pet")
		if err == nil && (strings.Count(log, "from the CD") != 1 || !strings.Contains(log, "from the disk")) {
			err = fmt.Errorf("the console has %q", log)
		}
		return err
	})

	// The manual's steps to take a CD out.
	f.line("instance stop pet")
	ids := f.cli("volume", "list", "-t", `{{range .}}{{if not .name}}{{.id}} {{end}}{{end}}`)
	require.Len(t, strings.Fields(ids), 2)
	for id := range strings.FieldsSeq(ids) {
		f.line("volume detach " + id)
		f.line("volume delete " + id)
	}
	f.line("instance start pet")
	require.Equal(t, "ACTIVE", f.line("instance status -t {{.status}} pet"))
}
