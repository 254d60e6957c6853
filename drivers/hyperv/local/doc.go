// Package local implements the interfaces of package wmi for the Windows machine that it runs on.
//
// It calls WMI's own COM interfaces (wbemcli.h), not the scripting objects above them: those need
// several calls for each property and hide the code of an error inside an exception.
package local
