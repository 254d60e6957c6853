//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// spacePrefix begins the names of this process's network namespaces.
var spacePrefix = fmt.Sprintf("kn-e2e-%d-", os.Getpid())

// removeHostsAtInterrupt makes Ctrl-C end the simulated hosts. Their guests and daemons do not get the signal, and
// the cleanups of the tests do not run.
func removeHostsAtInterrupt() {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	go func() {
		<-interrupted
		signal.Ignore(syscall.SIGPIPE) // the reader of the tests' output has ended too
		signal.Stop(interrupted)
		for range 2 { // tests go on meanwhile, and may make more
			spaces, _ := filepath.Glob("/run/netns/" + spacePrefix + "*")
			for _, path := range spaces {
				removeSpace(filepath.Base(path))
			}
		}
		os.Exit(130)
	}()
}

func removeSpace(name string) {
	pids, _ := exec.Command("ip", "netns", "pids", name).Output()
	for text := range strings.FieldsSeq(string(pids)) {
		if pid, err := strconv.Atoi(text); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	_ = exec.Command("ip", "netns", "delete", name).Run()
}
