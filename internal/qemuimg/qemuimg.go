// Package qemuimg has what the image cache and the Hyper-V driver both know about qemu-img.
package qemuimg

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// Options has those of "qemu-img convert" by format of the Image API. Without force_size a VHD is rounded to a
// disk geometry. Small blocks keep a VHDX near the size of its data.
var Options = map[string][]string{
	"vhd":  {"-o", "subformat=dynamic,force_size=on"},
	"vhdx": {"-o", "subformat=dynamic,block_size=1M"},
}

// Find returns the program to run, and how to get it.
func Find() (program, advice string) { return find(runtime.GOOS, os.Getenv("ProgramFiles")) }

func find(system, programFiles string) (program, advice string) {
	if program = "qemu-img"; system != "windows" {
		return program, "Debian package qemu-utils"
	}
	if _, err := exec.LookPath(program); err != nil && programFiles != "" { // QEMU's installer leaves PATH alone
		program = filepath.Join(programFiles, "qemu", "qemu-img.exe")
	}
	return program, `QEMU for Windows, in Program Files\qemu or in the PATH of the system`
}
