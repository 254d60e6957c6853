package local

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"unsafe"

	"github.com/go-ole/go-ole"
	"golang.org/x/sys/windows"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// The positions of methods in the tables of their interfaces.
const (
	unknownQueryInterface, unknownAddRef, unknownRelease = 0, 1, 2

	locatorConnectServer = 3

	servicesGetObject, servicesExecQuery, servicesExecNotificationQuery, servicesExecMethod = 6, 20, 22, 24

	enumNext = 4

	objectGet, objectPut, objectBeginEnumeration, objectNext, objectEndEnumeration = 4, 5, 8, 9, 10
	objectSpawnInstance, objectGetMethod                                           = 15, 19
)

// Results and flags of COM and WMI.
const (
	resultFalse, resultTimedOut, resultNoMoreData = 1, 0x40004, 0x40005

	failed        wmi.Code = 0x80041001
	badParameter  wmi.Code = 0x80041008
	badMethod     wmi.Code = 0x8004102E
	securityIsSet wmi.Code = 0x80010119

	flagSemisynchronous, flagNoSystemProperties, flagConnectTimeout = 0x30, 0x40, 0x80
	authnWindows, levelPacketPrivacy, levelImpersonate              = 10, 6, 3
)

var (
	classLocator   = ole.NewGUID("4590F811-1D3A-11D0-891F-00AA004B2E24")
	iidLocator     = ole.NewGUID("DC12A687-737F-11CF-884D-00AA004B2E24")
	iidClassObject = ole.NewGUID("DC12A681-737F-11CF-884D-00AA004B2E24")

	// go-ole lacks these, or its wrappers leak strings and release the objects of an array too early.
	oleaut32              = windows.NewLazySystemDLL("oleaut32.dll")
	getErrorInfo          = oleaut32.NewProc("GetErrorInfo")
	safeArrayCreateVector = oleaut32.NewProc("SafeArrayCreateVector")
	safeArrayGetElement   = oleaut32.NewProc("SafeArrayGetElement")
	safeArrayPutElement   = oleaut32.NewProc("SafeArrayPutElement")
	coSetProxyBlanket     = windows.NewLazySystemDLL("ole32.dll").NewProc("CoSetProxyBlanket")
)

// startCOM sets the security of the process, on a thread that never ends and so keeps the
// multithreaded apartment and its objects alive.
var startCOM = sync.OnceValue(func() error {
	started := make(chan error)
	go func() {
		started <- onThread(func() error {
			err := fromOLE(ole.CoInitializeSecurity(-1, levelPacketPrivacy, levelImpersonate, 0))
			if err != nil && wmi.CodeOf(err) != securityIsSet {
				return err
			}
			started <- nil
			select {}
		})
	}()
	return <-started
})

// onThread runs f on one thread in the multithreaded apartment. All of this file needs that.
func onThread(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := fromOLE(ole.CoInitializeEx(0, ole.COINIT_MULTITHREADED))
	if err != nil && wmi.CodeOf(err) != resultFalse {
		return err
	}
	defer ole.CoUninitialize()
	return f()
}

// unknown is a COM object, in memory that Go does not manage.
type unknown struct {
	methods *[servicesExecMethod + 1]uintptr
}

// call returns the HRESULT of a method. A pointer to Go's memory must be converted in the list of
// arguments, where the directive keeps it valid.
//
//go:uintptrescapes
func (u *unknown) call(method int, args ...uintptr) uint32 {
	result, _, _ := syscall.SyscallN(u.methods[method], append([]uintptr{uintptr(unsafe.Pointer(u))}, args...)...)
	return uint32(result)
}

func (u *unknown) release() {
	if u != nil {
		u.call(unknownRelease)
	}
}

var codeTexts = map[wmi.Code]string{
	failed: "WMI failed", wmi.NotFound: "not found", wmi.AccessDenied: "access denied",
	0x80041005: "type mismatch", badParameter: "invalid parameter", 0x8004100C: "not supported",
	wmi.InvalidNamespace: "invalid namespace", wmi.InvalidClass: "invalid class", wmi.InvalidQuery: "invalid query",
	0x80041013: "the provider did not load", badMethod: "invalid method", 0x8004102F: "invalid method parameters",
	0x8004103A: "invalid object path",
}

// check returns the error of an HRESULT, or nil for every kind of success.
func check(result uint32) error {
	if int32(result) >= 0 {
		return nil
	}
	return &wmi.Error{Code: wmi.Code(result), Text: cmp.Or(codeTexts[wmi.Code(result)], syscall.Errno(result).Error())}
}

func fromOLE(err error) error {
	if e, ok := errors.AsType[*ole.OleError](err); ok {
		return &wmi.Error{Code: wmi.Code(e.Code()), Text: e.Error()}
	}
	return err
}

// explain returns err with words before its text.
func explain(what string, err error) error {
	if e, ok := errors.AsType[*wmi.Error](err); ok {
		return &wmi.Error{Code: e.Code, Text: what + ": " + e.Text}
	}
	return &wmi.Error{Code: badParameter, Text: what + ": " + err.Error()}
}

// lastDescription returns what a provider said about the last failed call of this thread, or "".
func lastDescription() string {
	var info *unknown
	if getErrorInfo.Call(0, uintptr(unsafe.Pointer(&info))); info == nil {
		return ""
	}
	defer info.release()
	status, _ := info.read()
	message, _ := status.Values["Message"].(string)
	description, _ := status.Values["Description"].(string)
	return strings.TrimSpace(cmp.Or(message, description))
}

// bstrs owns the strings that are passed to COM.
type bstrs []*int16

func (b *bstrs) add(text string) uintptr {
	s := ole.SysAllocStringLen(text)
	*b = append(*b, s)
	return uintptr(unsafe.Pointer(s))
}

func (b *bstrs) free() {
	for _, s := range *b {
		ole.SysFreeString(s)
	}
}

// read copies an object of WMI.
func (u *unknown) read() (wmi.Object, error) {
	var object *unknown
	if err := check(u.call(unknownQueryInterface, uintptr(unsafe.Pointer(iidClassObject)),
		uintptr(unsafe.Pointer(&object)))); err != nil {
		return wmi.Object{}, err
	}
	defer object.release()
	out := wmi.Object{Class: object.text("__CLASS"), Path: wmi.Path(object.text("__PATH")), Values: wmi.Values{},
		Bits: map[string]int{}}
	if err := check(object.call(objectBeginEnumeration, flagNoSystemProperties)); err != nil {
		return wmi.Object{}, err
	}
	defer object.call(objectEndEnumeration)
	for {
		var (
			bstr *uint16
			v    ole.VARIANT
			t    cimType
		)
		result := object.call(objectNext, 0, uintptr(unsafe.Pointer(&bstr)), uintptr(unsafe.Pointer(&v)),
			uintptr(unsafe.Pointer(&t)), 0)
		if err := check(result); err != nil || result == resultNoMoreData {
			return out, err
		}
		name := ole.BstrToString(bstr)
		ole.SysFreeString((*int16)(unsafe.Pointer(bstr)))
		if bits, ok := unsignedBits[t&^cimArray]; ok {
			out.Bits[name] = bits
		}
		value, err := take(&v)
		if err == nil {
			out.Values[name], err = fromCOM(t, value)
		}
		if err != nil {
			return wmi.Object{}, explain("read "+out.Class+"."+name, err)
		}
	}
}

// text returns a system property, or "" if the object lacks it.
func (u *unknown) text(name string) string {
	var s bstrs
	defer s.free()
	var v ole.VARIANT
	defer v.Clear()
	u.call(objectGet, s.add(name), 0, uintptr(unsafe.Pointer(&v)), 0, 0)
	return strings.TrimRight(v.ToString(), "\x00") // Wine pads a path
}

// take copies the content of a VARIANT, and clears it.
func take(v *ole.VARIANT) (any, error) {
	defer v.Clear()
	switch {
	case v.VT&ole.VT_ARRAY != 0 && v.Val != 0:
		return takeArray(v)
	case v.VT != ole.VT_UNKNOWN && v.VT != ole.VT_DISPATCH:
		return v.Value(), nil
	case v.Val == 0:
		return nil, nil
	}
	embedded, err := (*(**unknown)(unsafe.Pointer(&v.Val))).read()
	embedded.Path = ""
	return embedded, err
}

// takeArray copies an array. Those of WMI have one dimension, which begins at 0.
func takeArray(v *ole.VARIANT) ([]any, error) {
	n, err := v.ToArray().TotalElements(1)
	if err != nil {
		return nil, fromOLE(err)
	}
	list := make([]any, n)
	for i := range n {
		element := &ole.VARIANT{VT: v.VT &^ ole.VT_ARRAY}
		to := unsafe.Pointer(&element.Val)
		if element.VT == ole.VT_VARIANT {
			element.VT, to = ole.VT_EMPTY, unsafe.Pointer(element)
		}
		result, _, _ := safeArrayGetElement.Call(uintptr(v.Val), uintptr(unsafe.Pointer(&i)), uintptr(to))
		if err := check(uint32(result)); err != nil {
			return nil, err
		}
		if list[i], err = take(element); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// put sets a property.
func (u *unknown) put(name string, value any) error {
	arg, err := toCOM(value)
	if err != nil {
		return err
	}
	var s bstrs
	defer s.free()
	v, err := arg.variant()
	if err != nil {
		return err
	}
	defer v.Clear()
	return check(u.call(objectPut, s.add(name), 0, uintptr(unsafe.Pointer(v)), 0))
}

// variant returns a VARIANT, which the caller clears.
func (a argument) variant() (*ole.VARIANT, error) {
	if !a.array {
		return a.scalar(0), nil
	}
	array, _, _ := safeArrayCreateVector.Call(uintptr(a.vt), 0, uintptr(len(a.items)))
	if array == 0 {
		return nil, fmt.Errorf("no memory for an array of %d", len(a.items))
	}
	v := &ole.VARIANT{VT: ole.VT(a.vt) | ole.VT_ARRAY, Val: int64(array)}
	for i := range int32(len(a.items)) {
		// The array makes a copy. It takes a string itself, and the address of anything else.
		var result uintptr
		element := a.scalar(i)
		if a.vt == vtString {
			result, _, _ = safeArrayPutElement.Call(array, uintptr(unsafe.Pointer(&i)), uintptr(element.Val))
		} else {
			result, _, _ = safeArrayPutElement.Call(array, uintptr(unsafe.Pointer(&i)),
				uintptr(unsafe.Pointer(&element.Val)))
		}
		element.Clear()
		if err := check(uint32(result)); err != nil {
			v.Clear()
			return nil, err
		}
	}
	return v, nil
}

func (a argument) scalar(i int32) *ole.VARIANT {
	bits, _ := a.items[i].(int64)
	if text, ok := a.items[i].(string); ok {
		bits = int64(uintptr(unsafe.Pointer(ole.SysAllocStringLen(text))))
	}
	return &ole.VARIANT{VT: ole.VT(a.vt), Val: bits}
}
