// Package profile takes profiles of this process. They have the names of functions and no data.
package profile

import (
	"bytes"
	"context"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Request is the message of Client.Profile.
type Request struct {
	Name    string `codec:"n"` // cpu, heap, goroutine or stacks
	Seconds int    `codec:"s"` // of cpu
}

// Profile is the answer of Client.Profile.
type Profile struct {
	Data []byte `codec:"d"` // text for stacks, else in the format of go tool pprof
}

// Take returns a profile. One of the processor ends early if ctx does, and is a conflict while another runs.
func Take(ctx context.Context, req *Request) (*Profile, error) {
	var out bytes.Buffer
	var err error
	switch req.Name {
	case "cpu":
		err = processor(ctx, req.Seconds, &out)
	case "heap":
		runtime.GC() // otherwise the profile is as old as the last collection
		fallthrough
	case "goroutine":
		err = pprof.Lookup(req.Name).WriteTo(&out, 0)
	case "stacks":
		err = pprof.Lookup("goroutine").WriteTo(&out, 1) // 2 would print the values of arguments
	default:
		err = structs.Errorf(structs.KindNotFound, "There is no profile %q (want cpu, heap, goroutine or stacks).",
			req.Name)
	}
	if err != nil {
		return nil, err
	}
	return &Profile{Data: out.Bytes()}, nil
}

func processor(ctx context.Context, seconds int, out *bytes.Buffer) error {
	if pprof.StartCPUProfile(out) != nil {
		return structs.Errorf(structs.KindConflict, "Another profile of the processor is being taken. Try again later.")
	}
	defer pprof.StopCPUProfile()
	select {
	case <-time.After(time.Duration(seconds) * time.Second):
	case <-ctx.Done():
	}
	return nil
}
