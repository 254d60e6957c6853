package config

import (
	"encoding/json"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
)

// VendorData is the vendor_data block.
type VendorData struct {
	// Absolute path of a file with a JSON object for all guests. Nova's `vendordata_jsonfile_path`.
	File string `hcl:"file,optional"`
	// Services that are asked for the data of each guest, as `NAME@URL`. A URL may have a user and a
	// password. Nova's `vendordata_dynamic_targets`.
	Targets []string `hcl:"targets,optional" secret:"true"`
	// How long to wait for the connection to a service, and then for its answer.
	Timeout time.Duration `hcl:"timeout,optional" default:"5s" min:"100ms" max:"15s"`
	// If a service fails, the guest's request or the creation of its config drive fails. Otherwise
	// the guest reads `{}`. Nova's `vendordata_dynamic_failure_fatal`.
	FailureFatal bool `hcl:"failure_fatal,optional"`

	Static string `json:"static" secret:"true"` // content of File
}

func (r *resolver) vendorData() {
	v := &r.config.VendorData
	if _, err := v.Source(hclog.NewNullLogger()); err != nil {
		r.errorf("vendor_data.targets", "%v", err)
	}
	const path = "vendor_data.file"
	if v.File == "" || !r.absolute(path, v.File) {
		return
	}
	content, err := os.ReadFile(v.File)
	if err != nil {
		r.errorf(path, "%s: %v", v.File, withoutPath(err))
		return
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(content, &object) != nil || object == nil {
		r.errorf(path, "invalid content of %s (want a JSON object)", v.File)
	}
	v.Static = string(content)
}

// Source returns the source of vendor data for the metadata service and for config drives.
func (v *VendorData) Source(logger hclog.Logger) (*guesthttp.VendorData, error) {
	return guesthttp.NewVendorData(guesthttp.VendorDataConfig{Static: json.RawMessage(v.Static), Targets: v.Targets,
		ConnectTimeout: v.Timeout, ReadTimeout: v.Timeout, FailureFatal: v.FailureFatal, Log: logger})
}
