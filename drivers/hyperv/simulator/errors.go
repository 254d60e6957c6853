package simulator

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Return codes of methods.
const (
	codeJobStarted       = 4096
	codeFailed           = 32768
	codeNotSupported     = 32770
	codeInvalidParameter = 32773
	codeInUse            = 32774
	codeInvalidState     = 32775
	codeNotReady         = 32780
	codeLocked           = 32781
	codeShuttingDown     = 32782
)

// HRESULTs of WMI, and those in the texts of failed jobs.
const (
	genericFailure   wmi.Code = 0x80041001
	typeMismatch     wmi.Code = 0x80041005
	invalidMethod    wmi.Code = 0x8004102E
	invalidArguments wmi.Code = 0x8004102F
	invalidPath      wmi.Code = 0x8004103A
	unspecified      wmi.Code = 0x80004005
	fileNotFound     wmi.Code = 0x80070002
	noAccess         wmi.Code = 0x80070005
	outOfMemory      wmi.Code = 0x8007000E
	sharingViolation wmi.Code = 0x80070020
	fileExists       wmi.Code = 0x80070050
	diskFull         wmi.Code = 0x80070070
	parentNotFound   wmi.Code = 0xC03A000D
	parentMismatch   wmi.Code = 0xC03A000E
	sparseFile       wmi.Code = 0xC03A001A
)

// refusal is a return code other than 0. Any other error of a method, except a *wmi.Error, becomes a
// job that fails.
type refusal struct {
	code uint32
	text string
}

func (r refusal) Error() string { return fmt.Sprintf("%s (code %d)", r.text, r.code) }

func refuse(code uint32, format string, args ...any) error {
	return refusal{code, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error { return refuse(codeInvalidParameter, format, args...) }

// failure returns the error of a job. ErrorCode has only 16 bits, so the HRESULT is in the text.
func failure(code wmi.Code, format string, args ...any) error {
	return fmt.Errorf("%s (0x%08X)", fmt.Sprintf(format, args...), uint32(code))
}

func comError(code wmi.Code, format string, args ...any) error {
	return &wmi.Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// violation wraps the answer to a call that a correct program never makes.
type violation struct{ error }

func (v violation) Unwrap() error { return v.error }

// unproven refuses a form of a call that neither Microsoft's documents nor a program in production has.
// Hyper-V may accept it.
func unproven(what string) error { return violation{invalid("%s is not known to work", what)} }

func notSimulated(what string) error {
	return violation{refuse(codeNotSupported, "%s is not simulated", what)}
}
