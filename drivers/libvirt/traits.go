package libvirt

import (
	"maps"
	"slices"
)

// cpuTraits maps the names of processor features, libvirt's, to standard traits.
var cpuTraits = map[string]string{
	"3dnow": "HW_CPU_X86_3DNOW", "abm": "HW_CPU_X86_ABM", "aes": "HW_CPU_X86_AESNI", "avx": "HW_CPU_X86_AVX",
	"avx2": "HW_CPU_X86_AVX2", "avx512-vpopcntdq": "HW_CPU_X86_AVX512VPOPCNTDQ",
	"avx512bitalg": "HW_CPU_X86_AVX512BITALG",
	"avx512bw":     "HW_CPU_X86_AVX512BW", "avx512cd": "HW_CPU_X86_AVX512CD", "avx512dq": "HW_CPU_X86_AVX512DQ",
	"avx512er": "HW_CPU_X86_AVX512ER", "avx512f": "HW_CPU_X86_AVX512F", "avx512ifma": "HW_CPU_X86_AVX512IFMA",
	"avx512pf": "HW_CPU_X86_AVX512PF", "avx512vbmi": "HW_CPU_X86_AVX512VBMI", "avx512vl": "HW_CPU_X86_AVX512VL",
	"avx512vnni": "HW_CPU_X86_AVX512VNNI", "amx-bf16": "HW_CPU_X86_AMXBF16", "amx-int8": "HW_CPU_X86_AMXINT8",
	"amx-tile": "HW_CPU_X86_AMXTILE", "bmi1": "HW_CPU_X86_BMI", "bmi2": "HW_CPU_X86_BMI2", "f16c": "HW_CPU_X86_F16C",
	"fma": "HW_CPU_X86_FMA3", "fma4": "HW_CPU_X86_FMA4", "gfni": "HW_CPU_X86_AVX512GFNI", "ibpb": "HW_CPU_X86_AMD_IBPB",
	"md-clear": "HW_CPU_X86_INTEL_MD_CLEAR", "mmx": "HW_CPU_X86_MMX", "mpx": "HW_CPU_X86_MPX",
	"amd-no-ssb": "HW_CPU_X86_AMD_NO_SSB", "amd-ssbd": "HW_CPU_X86_AMD_SSBD", "virt-ssbd": "HW_CPU_X86_AMD_VIRT_SSBD",
	"pcid": "HW_CPU_X86_INTEL_PCID", "pclmuldq": "HW_CPU_X86_CLMUL", "pdpe1gb": "HW_CPU_X86_PDPE1GB",
	"pni": "HW_CPU_X86_SSE3", "rtm": "HW_CPU_X86_TSX", "sgx": "HW_CPU_X86_SGX", "sha-ni": "HW_CPU_X86_SHA",
	"spec-ctrl": "HW_CPU_X86_INTEL_SPEC_CTRL", "ssbd": "HW_CPU_X86_INTEL_SSBD", "sse": "HW_CPU_X86_SSE",
	"sse2": "HW_CPU_X86_SSE2", "sse4.1": "HW_CPU_X86_SSE41", "sse4.2": "HW_CPU_X86_SSE42", "sse4a": "HW_CPU_X86_SSE4A",
	"ssse3": "HW_CPU_X86_SSSE3", "stibp": "HW_CPU_X86_STIBP", "svm": "HW_CPU_X86_AMD_SVM", "tbm": "HW_CPU_X86_TBM",
	"vaes": "HW_CPU_X86_AVX512VAES", "vmx": "HW_CPU_X86_INTEL_VMX", "vpclmulqdq": "HW_CPU_X86_AVX512VPCLMULQDQ",
	"xop": "HW_CPU_X86_XOP",
}

// oldCPUTraits are the vendorless names that some traits had before; images may still ask for them.
var oldCPUTraits = map[string]string{
	"HW_CPU_X86_AMD_SVM":   "HW_CPU_X86_SVM",
	"HW_CPU_X86_INTEL_VMX": "HW_CPU_X86_VMX",
}

// hostTraits returns the traits of a host, sorted and each once.
func hostTraits(f *facts) []string {
	traits := map[string]bool{}
	for _, trait := range append([]string{"COMPUTE_ARCH_X86_64", "HW_ARCH_X86_64"}, f.hardwareTraits...) {
		traits[trait] = true
	}
	for _, name := range f.guestFeatures {
		if trait, ok := cpuTraits[name]; ok {
			traits[trait] = true
		}
	}
	for trait, old := range oldCPUTraits {
		if traits[trait] {
			traits[old] = true
		}
	}
	if f.host.AArch64 != nil {
		traits["COMPUTE_ARCH_AARCH64"] = true
	}
	if f.cpu.Threads > 1 {
		traits["HW_CPU_HYPERTHREADING"] = true
	}
	return slices.Sorted(maps.Keys(traits))
}
