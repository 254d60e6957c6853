//go:build e2e

package host

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"reflect"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// asDriver is the name under which the program of these tests runs callDriver.
const asDriver = "calldriver"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == asDriver {
		callDriver()
		return
	}
	var err error
	workDir, err = os.MkdirTemp("", "kn-host-")
	exitOn(err)
	defer os.RemoveAll(workDir)
	go cleanUpAtInterrupt()
	m.Run()
}

// cleanUpAtInterrupt removes gigabytes of disks after Ctrl-C, when the cleanups of the tests do not run. The emulators
// end with this process.
func cleanUpAtInterrupt() {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
	<-interrupted
	signal.Ignore(syscall.SIGPIPE) // the reader of the tests' output has ended too
	spaces, _ := filepath.Glob("/run/netns/" + spacePrefix + "*")
	for _, path := range spaces {
		_ = exec.Command("ip", "netns", "delete", filepath.Base(path)).Run()
	}
	_ = os.RemoveAll(workDir)
	os.Exit(130)
}

type driverCall struct {
	Method  string
	Request json.RawMessage
}

// callDriver makes calls of the libvirt driver on a test machine, without an agent. The program's argument
// is the driver's settings. It reads a JSON list of calls, and prints the result of the last one.
func callDriver() {
	var calls []driverCall
	ctx, d := context.Background(), libvirt.New(hclog.Default())
	exitOn(json.NewDecoder(os.Stdin).Decode(&calls))
	exitOn(d.Configure(ctx, &driver.Configuration{Settings: []byte(os.Args[1])}))
	var result any
	for _, c := range calls {
		method, args := reflect.ValueOf(d).MethodByName(c.Method), []reflect.Value{reflect.ValueOf(ctx)}
		if method.Type().NumIn() > 1 {
			request := reflect.New(method.Type().In(1))
			exitOn(json.Unmarshal(c.Request, request.Interface()))
			args = append(args, request.Elem())
		}
		out := method.Call(args)
		if err, failed := out[len(out)-1].Interface().(error); failed {
			exitOn(fmt.Errorf("%s: %w", c.Method, err))
		}
		switch result = out[0].Interface(); stream := result.(type) {
		case <-chan *driver.MigrateProgress:
			for result = range stream {
			}
		case <-chan *driver.Fingerprint:
			result = <-stream
		}
	}
	exitOn(json.NewEncoder(os.Stdout).Encode(result))
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
