// Adds to Wine 8 what Go programs need of Windows. Go's runtime loads this library at its start.
#include <winsock2.h>
#include <windows.h>
#include <winternl.h>

BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);

// The runtime's source of random bytes.
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE to, SIZE_T size) { return SystemFunction036(to, size); }

// Package net fails to open a UDP socket unless it can switch off SIO_UDP_NETRESET.
static int WSAAPI ioctl(SOCKET s, DWORD code, void *in, DWORD inSize, void *out, DWORD outSize, DWORD *returned,
	WSAOVERLAPPED *overlapped, LPWSAOVERLAPPED_COMPLETION_ROUTINE done) {
	if (code == _WSAIOW(IOC_VENDOR, 15)) return 0;
	return WSAIoctl(s, code, in, inSize, out, outSize, returned, overlapped, done);
}

// os.RemoveAll tries an older call after STATUS_NOT_SUPPORTED, but not after STATUS_NOT_IMPLEMENTED.
static NTSTATUS NTAPI setInformation(HANDLE file, IO_STATUS_BLOCK *io, void *data, ULONG size,
	FILE_INFORMATION_CLASS class) {
	NTSTATUS status = NtSetInformationFile(file, io, data, size, class);
	return status == (NTSTATUS)0xC0000002 ? (NTSTATUS)0xC00000BB : status;
}

static void *WINAPI find(HMODULE module, const char *name) {
	if (!IS_INTRESOURCE(name) && !strcmp(name, "WSAIoctl")) return ioctl;
	if (!IS_INTRESOURCE(name) && !strcmp(name, "NtSetInformationFile")) return setInformation;
	return GetProcAddress(module, name);
}

// Go looks both functions up with GetProcAddress, so the program gets find in its place.
BOOL WINAPI DllMain(HINSTANCE self, DWORD reason, void *unused) {
	if (reason != DLL_PROCESS_ATTACH) return TRUE;
	char *base = (char *)GetModuleHandleA(NULL);
	IMAGE_NT_HEADERS *headers = (void *)(base + ((IMAGE_DOS_HEADER *)base)->e_lfanew);
	IMAGE_DATA_DIRECTORY table = headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IAT];
	void **imports = (void **)(base + table.VirtualAddress);
	void *original = GetProcAddress(GetModuleHandleA("kernel32.dll"), "GetProcAddress");
	for (size_t i = 0; i < table.Size / sizeof *imports; i++)
		if (imports[i] == original) imports[i] = find; // Go's linker puts the table into writable data
	return TRUE;
}
