package outside

import "unsafe"

var _ = unsafe.Sizeof(0)

var _ unsafe.Pointer // want uses unsafe.Pointer
