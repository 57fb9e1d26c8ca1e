package kvd

// This file reads the MessagePack types that nodes send, which exclude floats and extensions.

const msgpackType = "application/msgpack"

type kind byte

const (
	kindNil kind = iota
	kindBool
	kindInt
	kindBytes // bin or str.
	kindArray
	kindMap
)

// unpacker reads values in order. Once the input is malformed, it returns only zero values.
type unpacker struct {
	rest        []byte
	isMalformed bool
}

func (u *unpacker) fail() { u.rest, u.isMalformed = nil, true }

func (u *unpacker) take(count int64) []byte {
	if count > int64(len(u.rest)) {
		u.fail()
		return nil
	}
	taken := u.rest[:count]
	u.rest = u.rest[count:]
	return taken
}

func (u *unpacker) bigEndian(bytes int64) (number int64) {
	for _, b := range u.take(bytes) {
		number = number<<8 | int64(b)
	}
	return number
}

// head reads the next value up to its content. number is a scalar's value, or else a length.
func (u *unpacker) head() (k kind, number int64) {
	switch tag := u.bigEndian(1); {
	case tag < 0x80 || tag >= 0xe0:
		return kindInt, int64(int8(tag))
	case tag < 0x90:
		k, number = kindMap, tag-0x80
	case tag < 0xa0:
		k, number = kindArray, tag-0x90
	case tag < 0xc0:
		k, number = kindBytes, tag-0xa0
	case tag == 0xc0:
		return kindNil, 0
	case tag == 0xc2 || tag == 0xc3:
		return kindBool, tag - 0xc2
	case tag >= 0xc4 && tag <= 0xc6:
		k, number = kindBytes, u.bigEndian(1<<(tag-0xc4))
	case tag >= 0xcc && tag <= 0xcf:
		return kindInt, u.bigEndian(1 << (tag - 0xcc))
	case tag >= 0xd0 && tag <= 0xd3:
		bytes := int64(1) << (tag - 0xd0)
		unusedBits := 64 - 8*bytes
		return kindInt, u.bigEndian(bytes) << unusedBits >> unusedBits // Extends the sign.
	case tag >= 0xd9 && tag <= 0xdb:
		k, number = kindBytes, u.bigEndian(1<<(tag-0xd9))
	case tag == 0xdc || tag == 0xdd:
		k, number = kindArray, u.bigEndian(2<<(tag-0xdc))
	case tag == 0xde || tag == 0xdf:
		k, number = kindMap, u.bigEndian(2<<(tag-0xde))
	default:
		u.fail()
	}
	if number > int64(len(u.rest)) { // Each element has a byte, so the input bounds what callers allocate.
		u.fail()
		return kindNil, 0
	}
	return k, number
}

// expect is like head, for a value that must be of this kind.
func (u *unpacker) expect(wanted kind) int64 {
	k, number := u.head()
	if k != wanted {
		u.fail()
		return 0
	}
	return number
}

// bytes returns a view into the input.
func (u *unpacker) bytes() []byte { return u.take(u.expect(kindBytes)) }

func (u *unpacker) flag() bool { return u.expect(kindBool) != 0 }

func (u *unpacker) scalar() scalar {
	k, number := u.head()
	switch k {
	case kindBytes:
		return scalar{text: data(u.take(number))}
	case kindArray, kindMap:
		u.fail()
	}
	return scalar{number: number}
}

// skip passes over count whole values.
func (u *unpacker) skip(count int64) {
	for ; count > 0 && !u.isMalformed; count-- {
		switch k, number := u.head(); k {
		case kindBytes:
			u.take(number)
		case kindArray:
			count += number
		case kindMap:
			count += 2 * number
		}
	}
}
