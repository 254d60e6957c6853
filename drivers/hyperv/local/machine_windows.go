package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"github.com/Microsoft/go-winio"
	"golang.org/x/sys/windows"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

const (
	virtualMachines = "S-1-5-83-0" // the group NT VIRTUAL MACHINE\Virtual Machines
	fullControl     = 0x1F01FF     // FILE_ALL_ACCESS
)

type machine struct{}

// classify wraps the error of wmi.Machine that applies. A denied access already is fs.ErrPermission.
func classify(err error) error {
	switch code, _ := errors.AsType[windows.Errno](err); code {
	case windows.ERROR_SHARING_VIOLATION, windows.ERROR_LOCK_VIOLATION, windows.ERROR_USER_MAPPED_FILE:
		return fmt.Errorf("%w: %w", wmi.ErrInUse, err)
	case windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED:
		return fmt.Errorf("%w: %w", wmi.ErrDiskFull, err)
	}
	return err
}

func pathError(op, path string, err error) error {
	if err == nil {
		return nil
	}
	return classify(&fs.PathError{Op: op, Path: path, Err: err})
}

func (machine) Remove(path string) error { return classify(os.RemoveAll(path)) }

func (machine) Rename(from, to string) error { return classify(atomicfile.Rename(from, to)) }

func (machine) Space(dir string) (total, free int64, err error) {
	total, free, err = diskspace.Of(dir)
	return total, free, classify(err)
}

func (machine) Grant(dir string) error { return pathError("grant access to", dir, grant(dir)) }

func grant(dir string) error {
	group, err := windows.StringToSid(virtualMachines)
	if err != nil {
		return err
	}
	old, err := windows.GetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return err
	}
	acl, _, err := old.DACL()
	if err != nil || acl == nil { // without a list, everyone has access
		return err
	}
	var pin runtime.Pinner // the entry has the address as a number
	pin.Pin(group)
	defer pin.Unpin()
	acl, err = windows.ACLFromEntries([]windows.EXPLICIT_ACCESS{{
		AccessPermissions: fullControl,
		AccessMode:        windows.GRANT_ACCESS,
		Inheritance:       windows.SUB_CONTAINERS_AND_OBJECTS_INHERIT,
		Trustee: windows.TRUSTEE{
			TrusteeForm:  windows.TRUSTEE_IS_SID,
			TrusteeType:  windows.TRUSTEE_IS_GROUP,
			TrusteeValue: windows.TrusteeValueFromSID(group),
		},
	}}, acl)
	if err != nil {
		return err
	}
	return windows.SetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION,
		nil, nil, acl, nil)
}

func (machine) ClearSparse(path string) error {
	// A file that is not sparse is not opened: it may be read-only, or the parent of a disk in use.
	info, err := os.Stat(path)
	if err != nil {
		return classify(err)
	}
	if info.Sys().(*syscall.Win32FileAttributeData).FileAttributes&windows.FILE_ATTRIBUTE_SPARSE_FILE == 0 {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return classify(err)
	}
	defer f.Close()
	var sparse byte // FILE_SET_SPARSE_BUFFER with FALSE
	var n uint32
	err = windows.DeviceIoControl(windows.Handle(f.Fd()), windows.FSCTL_SET_SPARSE, &sparse, 1, nil, 0, &n, nil)
	return pathError("clear the sparse attribute of", path, err)
}

var addStaticTarget = windows.NewLazySystemDLL("iscsidsc.dll").NewProc("AddIScsiStaticTargetW")

func (machine) AddStaticTarget(name string) error {
	text, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return err
	}
	if err := addStaticTarget.Find(); err != nil {
		return err
	}
	// The target has no alias, flags, persistence, mappings, options or portals. The login brings the last two.
	result, _, _ := addStaticTarget.Call(uintptr(unsafe.Pointer(text)), 0, 0, 0, 0, 0, 0)
	code := wmi.Code(result)
	if code != 0 {
		return &wmi.Error{Code: code, Text: "the iSCSI initiator refuses the static target"}
	}
	return nil
}

func (machine) Dial(ctx context.Context, pipe string) (net.Conn, error) {
	conn, err := winio.DialPipeContext(ctx, pipe)
	return conn, classify(err)
}
