package testbmc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
)

// refusal is an error with its HTTP status. Other errors have 400.
type refusal struct {
	status  int
	message string
}

// Error implements error.
func (r refusal) Error() string { return r.message }

// delayed is a change that takes effect when its resource has been read twice, so that tests need no clock.
type delayed struct {
	path  string
	reads int
	apply func()
}

func (b *BMC) noteRead(path string) {
	if b.pending == nil || b.pending.path != path {
		return
	}
	b.pending.reads++
	if b.pending.reads == 2 {
		b.pending.apply()
		b.pending = nil
	}
}

func (b *BMC) etag(r *http.Request) string {
	if r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") &&
		b.manufacturer == "Dell Inc." {
		return fmt.Sprintf(`W/"%d-gzip"`, b.changes)
	}
	return fmt.Sprintf(`W/"%d"`, b.changes)
}

func (b *BMC) acceptsETag(r *http.Request) bool {
	sent := r.Header.Get("If-Match")
	switch {
	case r.Method == http.MethodPost:
		return sent == "" || b.cdTarget != dellCD
	case b.etags == etagRefused:
		return sent == ""
	case b.etags == etagStrongOnly:
		return "W/"+sent == b.etag(r)
	}
	return sent == b.etag(r) || (sent == "" && b.etags == etagOptional)
}

func (b *BMC) change(r *http.Request) error {
	var body object
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return err
	}
	if path.Base(r.URL.Path) == b.refusing || body["ResetType"] == b.refusing {
		return fmt.Errorf("refused %+v of %s:%s", body, Username, Password)
	}
	if !b.acceptsETag(r) {
		return refusal{http.StatusPreconditionFailed, "wrong If-Match"}
	}
	switch r.Method + " " + r.URL.Path {
	case "PATCH " + system, "PATCH " + settings:
		boot, _ := body["Boot"].(object)
		return b.setBoot(r.URL.Path, boot)
	case "POST " + system + "/Actions/" + resetAction:
		return b.reset(body["ResetType"])
	case "POST " + manager + "/Actions/" + importAction:
		return b.importConfiguration(body)
	case "POST " + b.drive() + "/Actions/" + insertAction:
		return b.insert(body)
	case "POST " + b.drive() + "/Actions/" + ejectAction:
		return b.eject()
	case "PATCH " + b.drive():
		if b.patchMedia && body["Inserted"] == true {
			return b.insert(body)
		}
		if b.patchMedia && body["Inserted"] == false {
			return b.eject()
		}
	}
	return refusal{http.StatusMethodNotAllowed, "cannot " + r.Method + " " + r.URL.Path}
}

func (b *BMC) setBoot(resource string, boot object) error {
	for name := range boot {
		if slices.Contains(b.inSettings, name) != (resource == settings) {
			return fmt.Errorf("%s is read-only", name)
		}
	}
	switch {
	case b.onlyOnce && boot[enabled] == "Continuous":
		return errors.New("the value Continuous is not allowed")
	case b.onlyChanges && (boot[mode] != nil || boot[enabled] == b.boot[enabled]):
		return errors.New("a property of Boot is not writable")
	case b.wholeBoot && len(boot) < len(b.boot):
		return errors.New("a property of Boot is missing")
	case b.resetsBoot && boot[target] != nil:
		b.boot[enabled], b.boot[mode] = "Once", "Legacy"
	}
	maps.Copy(b.boot, boot)
	return nil
}

func (b *BMC) importConfiguration(body object) error {
	share, _ := body["ShareParameters"].(object)
	_, isList := share["Target"].([]any)
	if !isList || !strings.Contains(fmt.Sprint(body["ImportBuffer"]), `#FirstBootDevice">`+dellCD+"<") {
		return errors.New("invalid configuration")
	}
	b.pending = &delayed{path: task, apply: func() { b.boot[target], b.boot[enabled] = dellCD, "Once" }}
	if b.taskFailure != nil {
		b.pending.apply = func() {}
	}
	return nil
}

// reset refuses a change to the present state, as some BMCs do.
func (b *BMC) reset(how any) error {
	switch on := b.machine.Running(); {
	case how == "On" && b.settling:
		b.settling = false
		return b.busy
	case how == "On" && !on:
		return b.start()
	case how == "GracefulShutdown" && on:
		return b.machine.PressButton()
	case how == "ForceOff" && on:
		b.machine.Cut()
		b.settling = b.busy != refusal{}
		return nil
	}
	return fmt.Errorf("cannot do %s in this power state", how)
}

// start returns an error where a real machine would stay in its firmware.
func (b *BMC) start() error {
	from := b.boot[target]
	if b.boot[enabled] == "Disabled" {
		from = "None"
	}
	if b.boot[enabled] == "Once" {
		b.boot[target], b.boot[enabled] = "None", "Disabled"
	}
	switch {
	case b.boot[mode] != "UEFI":
		return errors.New("the boot mode has changed")
	case from == cmp.Or(b.cdTarget, "Cd") && b.image != "":
		return b.machine.Start(b.cd)
	case (from == "Hdd") == b.noDiskOverride:
		return fmt.Errorf("nothing boots with the target %s", from)
	}
	return b.machine.Start("")
}

func (b *BMC) insert(body object) error {
	if b.image != "" {
		return refusal{http.StatusInternalServerError, "the drive has " + b.image}
	}
	if b.imageAlone && len(body) > 1 {
		return errors.New("a parameter is read-only")
	}
	for _, name := range b.parameters {
		if body[name] == nil {
			return fmt.Errorf("the action requires the parameter %s", name)
		}
	}
	url := fmt.Sprint(body["Image"])
	resp, err := Client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("fetch %s: %s, %v", url, resp.Status, err)
	}
	b.setImage(url, b.slowInsert)
	return os.WriteFile(b.cd, data, 0o600)
}

func (b *BMC) eject() error {
	if b.image == "" {
		return errors.New("the drive is empty")
	}
	b.setImage("", b.slowEject)
	return nil
}

func (b *BMC) setImage(url string, slowly bool) {
	if slowly {
		b.pending = &delayed{path: b.drive(), apply: func() { b.image = url }}
	} else {
		b.image = url
	}
}
