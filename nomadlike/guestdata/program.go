package guestdata

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Program is what the runner of one guest fetches.
type Program struct {
	Version string // jobs.Group.ProgramDigest; constant in a run
	// Archive is a tar file with one file for each value, as runner.sh describes. It has secrets.
	Archive []byte
	Paths   map[string]string // of the files, by their ids in the archive
}

// ProgramOf returns the program of an instance, or KindNotFound.
func ProgramOf(r state.Reader, ins *instances.Instance) (*Program, error) {
	slot := jobs.SlotOf(r, ins.ID)
	if slot == nil || slot.GuestSpec(r).Program == nil {
		return nil, structs.Errorf(structs.KindNotFound, "no job has a program for the instance")
	}
	if slot.Run > 0 && slot.Health.Verdict == networks.Failing {
		return nil, structs.Errorf(structs.KindNotFound, "the attempt of the instance has ended")
	}
	made := slot.GuestVersion(r).CreateIndex
	return ProgramSource{Group: slot.GuestSpec(r), Slot: slot, Run: jobs.GetRun(r, slot.Key, slot.Run),
		FirstKey: cmp.Or(ins.PublicKeys...), Made: made, Restored: made < state.IndexOffset(r),
		Read: func(f *jobs.File) ([]byte, error) { return f.Read(r, slot.ProjectID) }}.Program()
}

// ProgramSource is what a Program is made from.
type ProgramSource struct {
	Group    *jobs.Group
	Slot     *jobs.Slot
	Run      *jobs.Run // nil in a service
	FirstKey string    // the public key that cloud-init has installed
	// Made is the log index of the group's version. If that is Restored from a backup, a runner keeps a newer program.
	Made     uint64
	Restored bool
	Read     func(*jobs.File) ([]byte, error)
}

// Program returns the program for the slot's runner.
func (s ProgramSource) Program() (*Program, error) {
	g, run := s.Group, s.Run
	p, files := g.Program, g.Files()
	out := &Program{Version: cmp.Or(g.ProgramDigest(), "batch"), Paths: map[string]string{}}
	values := map[string]string{"version": out.Version, "user": p.User, "key": strings.TrimSpace(g.Template.PublicKey),
		"first-key": strings.TrimSpace(s.FirstKey), "made": fmt.Sprint(s.Made)}
	if s.Restored {
		values["restored"] = ""
	}
	for i, argument := range p.Command {
		values[fmt.Sprintf("command/%06d", i)] = argument
	}
	for name, value := range environment(p, s.Slot, run) {
		values["env/"+jobs.Digest(name)] = name + "=" + value
	}
	if run != nil {
		values["batch"] = ""
	}
	if run != nil && len(run.Payload) > 0 {
		payload := jobs.File{Path: jobs.PayloadPath, Content: string(run.Payload), Mode: 0o600, Owner: p.User}
		files = append(slices.Clip(files), payload)
	}
	restarting := map[string]string{}
	for _, f := range files {
		content, err := s.Read(&f)
		if err != nil {
			return nil, err
		}
		id, sum := jobs.Digest(f.Path), jobs.Digest(content, f.Mode, f.Owner, f.OnChange)
		out.Paths[id] = f.Path
		for name, value := range map[string]string{"path": f.Path, "content": string(content), "owner": f.Owner,
			"mode": fmt.Sprintf("%o", f.Mode), "on-change": f.OnChange, "sum": sum} {
			values["files/"+id+"/"+name] = value
		}
		if f.OnChange == "" {
			restarting[id] = sum
		}
	}
	values["sum"] = jobs.Digest(p.Command, p.User, p.Env, restarting)
	var err error
	out.Archive, err = archive(values)
	return out, err
}

func environment(p *jobs.Program, slot *jobs.Slot, run *jobs.Run) map[string]string {
	env := map[string]string{"KILONOVA_JOB": slot.Job, "KILONOVA_SLOT": slot.Name(),
		"KILONOVA_INDEX": strconv.Itoa(slot.Index)}
	maps.Copy(env, p.Env)
	for name, value := range cmp.Or(run, &jobs.Run{}).Parameters {
		env[jobs.ParameterVariable(name)] = value
	}
	return env
}

func archive(values map[string]string) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, value := range values {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(value))}); err != nil {
			return nil, err
		}
		if _, err := io.WriteString(w, value); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}
