package secretfile

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/windows"
)

const (
	ownerAndACL = windows.OWNER_SECURITY_INFORMATION | windows.DACL_SECURITY_INFORMATION
	inherited   = "OICI" // by files and directories
)

// private returns a descriptor that inherits nothing, and admits SYSTEM, the administrators, and the
// user if the process is not elevated. What an administrator makes must not be open to the same
// user's ordinary programs, so the group owns it.
func private(inheritance string) (*windows.SecurityAttributes, error) {
	allow := func(sid string) string { return "(A;" + inheritance + ";FA;;;" + sid + ")" }
	text := "O:BAD:P" + allow("SY") + allow("BA")
	if token := windows.GetCurrentProcessToken(); !token.IsElevated() {
		user, err := token.GetTokenUser()
		if err != nil {
			return nil, err
		}
		text = "O:" + user.User.Sid.String() + "D:P" + allow("SY") + allow("BA") + allow(user.User.Sid.String())
	}
	sd, err := windows.SecurityDescriptorFromString(text)
	return &windows.SecurityAttributes{Length: uint32(unsafe.Sizeof(windows.SecurityAttributes{})),
		SecurityDescriptor: sd}, err
}

// createTemp gives the file its list at its creation: a later change would not close others' handles.
func createTemp(dir, prefix string) (*os.File, error) {
	path := filepath.Join(dir, prefix+rand.Text()[:10])
	name, nameErr := windows.UTF16PtrFromString(path)
	attributes, err := private("")
	var h windows.Handle
	if err = errors.Join(nameErr, err); err == nil {
		h, err = windows.CreateFile(name, windows.GENERIC_WRITE, 0, attributes, windows.CREATE_NEW,
			windows.FILE_ATTRIBUTE_NORMAL, 0)
	}
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

// makeAll makes the missing directories of a path, each private.
func makeAll(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
		return err
	}
	if err := makeAll(filepath.Dir(dir)); err != nil {
		return err
	}
	name, nameErr := windows.UTF16PtrFromString(dir)
	attributes, err := private(inherited)
	if err = errors.Join(nameErr, err); err == nil {
		err = windows.CreateDirectory(name, attributes)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return &fs.PathError{Op: "mkdir", Path: dir, Err: err}
	}
	return nil
}

// MakeDir makes a private directory, whose files inherit that. It also closes an existing one to
// other users, because by default they can read and add files nearly everywhere. It fails where
// CheckDir does.
func MakeDir(dir string) error {
	dir = filepath.Clean(dir)
	if err := makeAll(dir); err != nil {
		return err
	}
	closed, err := CheckDir(dir)
	if closed || err != nil {
		return err
	}
	old, err := windows.GetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT, ownerAndACL)
	if err != nil {
		return err
	}
	if err := restrict(dir, inherited); err != nil {
		return &fs.PathError{Op: "restrict access to", Path: dir, Err: err}
	}
	// A file may have been added meanwhile. The directory must then not pass as closed the next time.
	if err = checkOwners(dir); err != nil {
		acl, _, _ := old.DACL()
		err = errors.Join(err, windows.SetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT,
			windows.DACL_SECURITY_INFORMATION, nil, nil, acl, nil))
	}
	return err
}

func restrict(path, inheritance string) error {
	attributes, err := private(inheritance)
	if err != nil {
		return err
	}
	owner, _, ownerErr := attributes.SecurityDescriptor.Owner()
	acl, _, err := attributes.SecurityDescriptor.DACL()
	if err := errors.Join(ownerErr, err); err != nil {
		return err
	}
	return windows.SetNamedSecurityInfo(path, windows.SE_FILE_OBJECT,
		ownerAndACL|windows.PROTECTED_DACL_SECURITY_INFORMATION, owner, nil, acl, nil)
}

// Restrict makes an open regular file private.
func Restrict(f *os.File) error {
	// The handle of a redirection lacks the right to change the list.
	name := make([]uint16, windows.MAX_LONG_PATH)
	if _, err := windows.GetFinalPathNameByHandle(windows.Handle(f.Fd()), &name[0], uint32(len(name)), 0); err != nil {
		return err
	}
	return restrict(windows.UTF16ToString(name), "")
}

// CheckDir reports whether a directory is closed to other users. It fails if another user owns it,
// or something in it while it is open, and with fs.ErrNotExist. It changes nothing.
func CheckDir(dir string) (closed bool, err error) {
	sd, err := ownDescriptor(dir)
	if err != nil {
		return false, err
	}
	acl, _, err := sd.DACL()
	closed = err == nil && acl != nil
	for i := uint32(0); closed && i < uint32(acl.AceCount); i++ {
		var ace *windows.ACCESS_ALLOWED_ACE
		closed = windows.GetAce(acl, i, &ace) == nil && (ace.Header.AceType == windows.ACCESS_DENIED_ACE_TYPE ||
			ace.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE &&
				trusted((*windows.SID)(unsafe.Pointer(&ace.SidStart))))
	}
	switch {
	case closed:
		return true, nil
	case dir == filepath.Dir(dir):
		return false, fmt.Errorf("%s is a whole volume, and open to other users (want a directory on it)", dir)
	}
	return false, checkOwners(dir)
}

// checkOwners checks all below dir. It does not follow links.
func checkOwners(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			_, err = ownDescriptor(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // a temporary file
			return nil
		}
		return err
	})
}

// ownDescriptor returns the descriptor of a file or a link, and fails unless its owner is trusted.
// An owner can change the list at any time.
func ownDescriptor(path string) (*windows.SECURITY_DESCRIPTOR, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return nil, err
	}
	h, err := windows.CreateFile(name, windows.READ_CONTROL,
		windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE|windows.FILE_SHARE_DELETE, nil, windows.OPEN_EXISTING,
		windows.FILE_FLAG_BACKUP_SEMANTICS|windows.FILE_FLAG_OPEN_REPARSE_POINT, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "read the owner of", Path: path, Err: err}
	}
	defer windows.CloseHandle(h)
	sd, err := windows.GetSecurityInfo(h, windows.SE_FILE_OBJECT, ownerAndACL)
	if err != nil {
		return nil, &fs.PathError{Op: "read the owner of", Path: path, Err: err}
	}
	if owner, _, err := sd.Owner(); err != nil || owner == nil || !trusted(owner) {
		return nil, fmt.Errorf("%s belongs to another user, who may have put files there (want it removed, or "+
			"checked and given to the group Administrators)", path)
	}
	return sd, nil
}

// trusted reports whether an account is SYSTEM, the administrators, this process's user, a file's
// future owner, or one of Hyper-V's for virtual machines.
func trusted(sid *windows.SID) bool {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	return err == nil && sid.Equals(user.User.Sid) || sid.IsWellKnown(windows.WinLocalSystemSid) ||
		sid.IsWellKnown(windows.WinBuiltinAdministratorsSid) || sid.IsWellKnown(windows.WinCreatorOwnerSid) ||
		strings.HasPrefix(sid.String(), "S-1-5-83-")
}
