//! Parses the vDSO, the code that the kernel maps into every process for reading clocks without a
//! system call. It is identical in all 64-bit processes on a host, so it is read once, from this
//! process. A process whose vDSO differs has been modified.

use std::sync::OnceLock;

use super::error::ClockError;

/// The vDSO functions that return the wall clock. No others are patched.
const FUNCTIONS: [&str; 3] = ["__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time"];

/// The unmodified vDSO.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Vdso {
    pub(super) image: Vec<u8>,
    /// The offsets of `clock_gettime`, `gettimeofday` and `time` in the image.
    pub(super) entries: [usize; 3],
    /// The end of the `PT_LOAD` segment. Only unused section headers and padding follow it.
    pub(super) loaded: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mapping {
    pub(super) start: u64,
    pub(super) end: u64,
    /// A path, a pseudo-path such as `[vdso]`, or empty.
    pub(super) name: String,
}

impl Vdso {
    pub(super) fn of_this_process() -> Result<&'static Vdso, ClockError> {
        static OWN: OnceLock<Result<Vdso, ClockError>> = OnceLock::new();
        OWN.get_or_init(Self::read).as_ref().map_err(Clone::clone)
    }

    fn read() -> Result<Vdso, ClockError> {
        let never = |why: &str| ClockError::Permanent(why.to_owned());
        let maps =
            mappings("self").map_err(|error| never(&format!("cannot read /proc: {error}")))?;
        let mapping = find_vdso_mapping(&maps).ok_or_else(|| never("the kernel maps no vDSO"))?;
        let len = (mapping.end - mapping.start) as usize;
        let start = std::ptr::with_exposed_provenance::<u8>(mapping.start as usize);
        // SAFETY: the kernel mapped these bytes readable, and nothing of this process unmaps or
        // writes them.
        let image = unsafe { std::slice::from_raw_parts(start, len) };
        Self::parse(image).ok_or_else(|| never("the kernel's vDSO has an unknown format"))
    }

    /// Parses an ELF image; `None` if it is malformed or lacks a wall clock function.
    pub(super) fn parse(image: &[u8]) -> Option<Vdso> {
        let (loaded, symbols) = parse_symbols(image)?;
        let entry = |name: &str| {
            let &(_, at) = symbols.iter().find(|symbol| symbol.0 == name.as_bytes())?;
            (at + 16 <= image.len()).then_some(at)
        };
        let [gettime, timeofday, time] = FUNCTIONS.map(entry);
        Some(Vdso {
            image: image.to_vec(),
            entries: [gettime?, timeofday?, time?],
            loaded: loaded.next_multiple_of(16),
        })
    }
}

pub(super) fn find_vdso_mapping(maps: &[Mapping]) -> Option<&Mapping> {
    maps.iter().find(|mapping| mapping.name == "[vdso]")
}

/// The mappings of a process, by its id or `self`.
pub(super) fn mappings(process: impl std::fmt::Display) -> std::io::Result<Vec<Mapping>> {
    let text = std::fs::read_to_string(format!("/proc/{process}/maps"))?;
    Ok(text.lines().filter_map(parse_mapping).collect())
}

/// Parses `start-end permissions offset device inode name`.
fn parse_mapping(line: &str) -> Option<Mapping> {
    let mut fields = line.splitn(6, ' ');
    let (start, end) = fields.next()?.split_once('-')?;
    let address = |text| u64::from_str_radix(text, 16).ok();
    Some(Mapping {
        start: address(start)?,
        end: address(end)?,
        name: fields.nth(4).unwrap_or_default().trim().to_owned(),
    })
}

const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const DT_NULL: u64 = 0;
const DT_HASH: u64 = 4;
const DT_STRTAB: u64 = 5;
const DT_SYMTAB: u64 = 6;
const DT_GNU_HASH: u64 = 0x6fff_fef5;

/// A symbol's name and its offset in the image.
type Symbol<'a> = (&'a [u8], usize);

/// The end of the `PT_LOAD` segment and the defined dynamic symbols, read from the program headers
/// and the dynamic section as a dynamic loader does.
fn parse_symbols(image: &[u8]) -> Option<(usize, Vec<Symbol<'_>>)> {
    if !image.starts_with(b"\x7fELF\x02\x01") {
        return None;
    }
    let word = |at: usize, len: usize| -> Option<u64> {
        let mut word = [0; 8];
        word[..len].copy_from_slice(image.get(at..at.checked_add(len)?)?);
        Some(u64::from_le_bytes(word))
    };
    let (headers, size, count) = (word(0x20, 8)? as usize, word(0x36, 2)?, word(0x38, 2)?);
    let header = |kind| {
        (0..count)
            .map(|at| headers.saturating_add((at * size) as usize))
            .find(|&at| word(at, 4) == Some(kind))
    };
    // Virtual addresses are relative to the link-time base address.
    let load = header(PT_LOAD)?;
    let base = word(load + 16, 8)?.wrapping_sub(word(load + 8, 8)?);
    let loaded = word(load + 8, 8)?.checked_add(word(load + 40, 8)?)?;
    let loaded = usize::try_from(loaded)
        .ok()
        .filter(|&end| end <= image.len())?;
    let dynamic = word(header(PT_DYNAMIC)? + 8, 8)? as usize;
    let (mut names, mut table, mut hash, mut gnu_hash) = (None, None, None, None);
    for at in 0.. {
        let entry = dynamic.checked_add(at * 16)?;
        let address = (word(entry + 8, 8)?.wrapping_sub(base)) as usize;
        match word(entry, 8)? {
            DT_NULL => break,
            DT_STRTAB => names = Some(address),
            DT_SYMTAB => table = Some(address),
            DT_HASH => hash = Some(address),
            DT_GNU_HASH => gnu_hash = Some(address),
            _ => {}
        }
    }
    let count = match (hash, gnu_hash) {
        (Some(hash), _) => word(hash.checked_add(4)?, 4)?,
        (None, Some(gnu_hash)) => count_gnu_hash_symbols(gnu_hash, &word)?,
        (None, None) => return None,
    };
    let mut symbols = Vec::new();
    for at in 0..count as usize {
        let symbol = table?.checked_add(at.checked_mul(24)?)?;
        let name = names?.checked_add(word(symbol, 4)? as usize)?;
        let name = image.get(name..)?.split(|&byte| byte == 0).next()?;
        let (section, value) = (word(symbol + 6, 2)?, word(symbol + 8, 8)?);
        if section != 0 {
            symbols.push((name, value.wrapping_sub(base) as usize));
        }
    }
    Some((loaded, symbols))
}

/// The number of symbols in a `DT_GNU_HASH` table, whose last chain ends with the last symbol.
fn count_gnu_hash_symbols(at: usize, word: &impl Fn(usize, usize) -> Option<u64>) -> Option<u64> {
    let field = |n: usize| word(at.checked_add(n * 4)?, 4);
    let (buckets, first, bloom) = (field(0)?, field(1)?, field(2)?);
    let buckets_at = 4_usize.checked_add(usize::try_from(bloom).ok()?.checked_mul(2)?)?;
    let mut last = 0;
    for bucket in 0..buckets as usize {
        last = last.max(field(buckets_at.checked_add(bucket)?)?);
    }
    if last < first {
        return Some(first);
    }
    let chains_at = buckets_at.checked_add(buckets as usize)?;
    while field(chains_at.checked_add((last - first) as usize)?)? & 1 == 0 {
        last += 1;
    }
    Some(last + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The address of a vDSO symbol in this process, according to `dlsym`.
    fn dlsym_address(name: &std::ffi::CStr) -> Option<usize> {
        // SAFETY: the names are C strings, and the handle is used only for `dlsym`.
        unsafe {
            let handle = libc::dlopen(
                c"linux-vdso.so.1".as_ptr(),
                libc::RTLD_LAZY | libc::RTLD_NOLOAD,
            );
            (!handle.is_null())
                .then(|| libc::dlsym(handle, name.as_ptr()).addr())
                .filter(|&address| address != 0)
        }
    }

    #[test]
    fn entry_points_match_dlsym() {
        let vdso = Vdso::of_this_process().unwrap();
        let start = find_vdso_mapping(&mappings("self").unwrap()).unwrap().start as usize;
        let names = [
            c"__vdso_clock_gettime",
            c"__vdso_gettimeofday",
            c"__vdso_time",
        ];
        for (name, entry) in names.into_iter().zip(vdso.entries) {
            assert_eq!(dlsym_address(name), Some(start + entry), "{name:?}");
        }
        assert!(vdso.entries.iter().all(|&entry| entry < vdso.loaded));
    }

    #[test]
    fn maps_lines_are_parsed() {
        let vdso = parse_mapping("7ffd1b3c2000-7ffd1b3c4000 r-xp 00000000 00:00 0          [vdso]");
        let Mapping { start, end, name } = vdso.unwrap();
        assert_eq!((start, end), (0x7ffd_1b3c_2000, 0x7ffd_1b3c_4000));
        assert_eq!(name, "[vdso]");
        let name = |line| parse_mapping(line).unwrap().name;
        let deleted = name("1000-2000 rw-s 00000000 00:01 9   /a b (deleted)");
        assert_eq!(deleted, "/a b (deleted)");
        assert_eq!(name("1000-2000 r-xp 00000000 00:00 0"), "");
        assert_eq!(parse_mapping("torn"), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn parsing_a_corrupt_image_never_panics(
            damage in proptest::collection::vec((0_usize..8192, any::<u8>()), 1..20),
            len in 0_usize..9000,
        ) {
            let mut image = Vdso::of_this_process().unwrap().image.clone();
            for (at, byte) in damage {
                if let Some(address) = image.get_mut(at) {
                    *address = byte;
                }
            }
            image.truncate(len);
            if let Some(vdso) = Vdso::parse(&image) {
                prop_assert!(vdso.entries.iter().all(|&at| at + 16 <= image.len()));
            }
        }
    }
}
