//! Reads the functions of a Go executable for x86-64. Go's runtime needs their table, so stripping
//! leaves it. Its layout is in Go's `runtime/symtab.go`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use elf::endian::LittleEndian;
use elf::{ElfBytes, abi};
use memchr::memmem;

/// The header of the table, after a byte that is 0xf0 from Go 1.18 and 0xf1 from 1.20.
const HEADER: &[u8] = &[0xff, 0xff, 0xff, 0, 0, 1, 8];
/// The offsets of fields in that header.
const COUNT: usize = 8;
const NAMES: usize = 32;
const NAMES_END: usize = 40;
const ENTRIES: usize = 64;
/// The offset of the address of the code in the runtime's `moduledata`.
const TEXT: usize = 22 * 8;
const IMAGE_BYTES_MAX: u64 = 1 << 31;
/// Each place that looks like the table costs a search. A real program has one, and one more for
/// each Go program that it embeds.
const TABLES_MAX: usize = 64;
/// Begins each type argument in the name of the code that instances of a generic function share.
const SHAPE: &str = "go.shape.";
/// A wrapper only passes its arguments on, so its call is near its start.
const WRAPPER_BYTES_MAX: usize = 1024;
const SUGGESTIONS_MAX: usize = 5;
const STANDARD_LIBRARY: &str = "archive bufio bytes cmp compress container context crypto database debug embed encoding errors \
    expvar flag fmt go hash html image index internal io iter log maps math mime net os path plugin reflect regexp runtime slices \
    sort strconv strings structs sync syscall testing text time type unicode unique vendor weak";

#[derive(Debug, thiserror::Error)]
pub enum GoError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("it is not a program for x86-64 that Go 1.19 or later has built")]
    NotGo,
    #[error("it has no function `{0}`; the closest are: {1}")]
    Unknown(String, String),
    #[error("`{0}` is ambiguous; write more of one of: {1}")]
    Ambiguous(String, String),
    #[error(
        "`{0}` is inlined; name its caller, or build with `-gcflags=all=-l`. The closest functions are: {1}"
    )]
    Inlined(String, String),
    #[error(
        "`{0}` has no stack check or is part of the runtime, so no goroutine can wait there; name its caller"
    )]
    CannotYield(String),
}

/// The start of a function: a comparison of the stack pointer with the goroutine's guard, and a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StackCheck {
    pub address: u64,
    pub comparison: [u8; 4],
    pub body: u64,
    /// The branch's target, which grows the stack or yields, and begins the function again.
    pub slow_path: u64,
}

#[derive(Debug)]
pub struct GoProgram {
    /// The entry point and the lowest address, before a position-independent program is moved.
    pub entry: u64,
    pub base: u64,
    functions: Vec<(String, Option<StackCheck>)>,
    /// The shared code that each instance of a generic function calls. Direct calls skip the wrapper.
    wrappers: BTreeMap<String, String>,
    /// Also has the functions that exist only inside their callers.
    all_names: String,
}

fn word(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn half_word(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

impl GoProgram {
    pub fn read(path: &Path) -> Result<GoProgram, GoError> {
        GoProgram::parse(&std::fs::read(path)?).ok_or(GoError::NotGo)
    }

    fn parse(bytes: &[u8]) -> Option<GoProgram> {
        let file = ElfBytes::<LittleEndian>::minimal_parse(bytes)
            .ok()
            .filter(|it| it.ehdr.e_machine == abi::EM_X86_64)?;
        file.section_header_by_name(".go.buildinfo").ok()??;
        let image = load(&file, bytes.len())?;
        let (table, text) = image.find_table()?;
        let field = |offset| Some(word(table, offset)? as usize);
        let names = table.get(field(NAMES)?..field(NAMES_END)?)?;
        let entries = table.get(field(ENTRIES)?..)?;
        // In a damaged table, all functions could share one long name.
        let mut name_bytes_left = bytes.len();
        let function = |index: usize| {
            let offset = half_word(entries, 8 * index)?;
            let length = half_word(entries, 8 * index + 8)?.saturating_sub(offset);
            let start = text.checked_add(offset as u64)?;
            let name = names.get(half_word(entries, half_word(entries, 8 * index + 4)? + 4)?..)?;
            let name = String::from_utf8_lossy(&name[..memchr::memchr(0, name)?]).into_owned();
            name_bytes_left = name_bytes_left.checked_sub(name.len())?;
            let code = image.bytes.get(start.checked_sub(image.base)? as usize..)?;
            Some(Function {
                name,
                start,
                code: &code[..length.min(code.len())],
            })
        };
        let functions: Vec<_> = (0..field(COUNT)?).map(function).collect::<Option<_>>()?;
        Some(GoProgram {
            entry: file.ehdr.e_entry,
            base: image.base,
            wrappers: wrappers(&functions),
            functions: functions.into_iter().map(Function::into_place).collect(),
            all_names: String::from_utf8_lossy(names).into_owned(),
        })
    }

    /// The functions outside the standard library at which a goroutine can wait.
    pub fn own_functions(&self) -> impl Iterator<Item = (&str, StackCheck)> {
        let standard = BTreeSet::from_iter(STANDARD_LIBRARY.split(' '));
        self.usable().filter(move |(name, _)| {
            let path = name.split(['[', ':']).next().unwrap_or_default();
            let root = path
                .split_once('/')
                .or(path.split_once('.'))
                .map_or(path, |it| it.0);
            !standard.contains(root) && !name.starts_with("type..")
        })
    }

    fn usable(&self) -> impl Iterator<Item = (&str, StackCheck)> {
        self.functions
            .iter()
            .filter(|it| !self.wrappers.contains_key(&it.0))
            .filter_map(|(name, check)| Some((name.as_str(), (*check)?)))
    }

    /// The places of the function whose name is `wanted`, or ends with it. A generic one has several.
    pub fn find(&self, wanted: &str) -> Result<Vec<StackCheck>, GoError> {
        let spelled = |name: &str| spelled_like(wanted, name);
        let matches = |name: &String| {
            name.strip_suffix(wanted)
                .is_some_and(|rest| rest.is_empty() || rest.ends_with(['/', '.']))
        };
        let all = self.functions.iter().map(|it| &it.0);
        let names = BTreeSet::from_iter(all.clone().map(|it| spelled(it)).filter(matches));
        let name = match Vec::from_iter(names.iter().map(String::as_str).take(SUGGESTIONS_MAX))[..]
        {
            _ if names.contains(wanted) => wanted,
            [only] => only,
            [] if self.all_names.split('\0').any(|it| matches(&spelled(it))) => {
                return Err(GoError::Inlined(wanted.to_owned(), self.closest(wanted)));
            }
            [] => return Err(GoError::Unknown(wanted.to_owned(), self.closest(wanted))),
            ref several => return Err(GoError::Ambiguous(wanted.to_owned(), several.join(", "))),
        };
        let selected = BTreeSet::from_iter(
            all.filter(|it| spelled(it) == name)
                .map(|it| self.wrappers.get(it).unwrap_or(it).as_str()),
        );
        let places = Vec::from_iter(
            self.usable()
                .filter(|it| selected.contains(it.0))
                .map(|it| it.1),
        );
        if places.is_empty() {
            Err(GoError::CannotYield(name.to_owned()))
        } else {
            Ok(places)
        }
    }

    fn closest(&self, wanted: &str) -> String {
        let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_lowercase();
        let ranked = BTreeSet::from_iter(
            self.own_functions()
                .map(|(name, _)| (strsim::levenshtein(&last(name), &last(wanted)), name)),
        );
        Vec::from_iter(ranked.into_iter().take(3).map(|it| it.1)).join(", ")
    }
}

/// A name as stack dumps print it, with `...` for its type arguments.
fn generic_name(name: &str) -> Option<String> {
    let (before, rest) = name.split_once('[')?;
    Some(format!("{before}[...]{}", rest.rsplit_once(']')?.1))
}

/// A name with its type arguments in the form that `model` has: as `...`, as shapes or as types.
fn spelled_like(model: &str, name: &str) -> String {
    match generic_name(name) {
        Some(generic) if model.contains("[...]") => generic,
        Some(_) if !model.contains(SHAPE) => name.replace(SHAPE, ""),
        _ => name.to_owned(),
    }
}

struct Function<'i> {
    name: String,
    start: u64,
    code: &'i [u8],
}

impl Function<'_> {
    fn into_place(self) -> (String, Option<StackCheck>) {
        let is_runtime = ["runtime.", "runtime/", "internal/"]
            .iter()
            .any(|it| self.name.starts_with(it));
        (
            self.name,
            StackCheck::decode(self.code, self.start).filter(|_| !is_runtime),
        )
    }

    /// The targets of all bytes near the start that look like a call or a jump.
    fn targets(&self) -> impl Iterator<Item = u64> {
        let instructions = (5..).zip(self.code.windows(5).take(WRAPPER_BYTES_MAX));
        instructions.filter_map(|(end, code)| match *code {
            [0xe8 | 0xe9, a, b, c, d] => self
                .start
                .checked_add_signed(end + i64::from(i32::from_le_bytes([a, b, c, d]))),
            _ => None,
        })
    }
}

/// The instances of generic functions that call the code of their shape, with the name of that code.
fn wrappers(functions: &[Function<'_>]) -> BTreeMap<String, String> {
    let generic = functions
        .iter()
        .filter_map(|it| Some((it.start, (generic_name(&it.name)?, it))));
    let (shapes, instances): (BTreeMap<_, _>, BTreeMap<_, _>) =
        generic.partition(|(_, (_, it))| it.name.contains(SHAPE));
    let wrapped = instances.values().filter_map(|(name, instance)| {
        let (_, shape) = instance
            .targets()
            .filter_map(|it| shapes.get(&it))
            .find(|it| it.0 == *name)?;
        Some((instance.name.clone(), shape.name.clone()))
    });
    wrapped.collect()
}

/// The memory of a program from its lowest address on, with its pointers relocated.
struct Image {
    base: u64,
    bytes: Vec<u8>,
    /// The parts of `bytes` that come from the file. The gaps may be much larger.
    segments: Vec<Range<usize>>,
}

impl Image {
    /// Each place of `wanted`, up to the end of its segment.
    fn search(&self, wanted: &[u8]) -> impl Iterator<Item = Range<usize>> {
        self.segments.iter().flat_map(move |it| {
            memmem::find_iter(&self.bytes[it.clone()], wanted).map(|at| it.start + at..it.end)
        })
    }

    /// The table of functions and the address of their code. The table does not always have a
    /// section, and from Go 1.26 on only `moduledata` knows where the code begins.
    fn find_table(&self) -> Option<(&[u8], u64)> {
        let tables = self.search(HEADER).filter_map(|found| {
            let at = found
                .start
                .checked_sub(1)
                .filter(|&at| self.bytes[at] | 1 == 0xf1)?;
            Some((&self.bytes[at..found.end], self.base + at as u64))
        });
        tables.take(TABLES_MAX).find_map(|(table, address)| {
            let pointers =
                [address, address.checked_add(word(table, NAMES)?)?].map(u64::to_le_bytes);
            let module = self.search(pointers.as_flattened()).next()?;
            Some((table, word(&self.bytes[module], TEXT)?))
        })
    }
}

fn load(file: &ElfBytes<'_, LittleEndian>, file_bytes: usize) -> Option<Image> {
    let segments = Vec::from_iter(
        file.segments()?
            .iter()
            .filter(|it| it.p_type == abi::PT_LOAD),
    );
    let relocations = Vec::from_iter(
        file.section_headers()?
            .iter()
            .filter(|it| it.sh_type == abi::SHT_RELA),
    );
    // A damaged file could list the same bytes any number of times.
    let mut sizes = segments
        .iter()
        .map(|it| it.p_filesz)
        .chain(relocations.iter().map(|it| it.sh_size));
    sizes.try_fold(3 * file_bytes as u64, u64::checked_sub)?;
    let base = segments.iter().map(|it| it.p_vaddr).min()?;
    let end = segments
        .iter()
        .map(|it| it.p_vaddr.saturating_add(it.p_filesz))
        .max()?;
    let mut image = vec![0; Some(end - base).filter(|&it| it < IMAGE_BYTES_MAX)? as usize];
    let mut put = |address: u64, bytes: &[u8]| {
        let from = image.get_mut(address.checked_sub(base)? as usize..)?;
        from.get_mut(..bytes.len())
            .map(|place| place.copy_from_slice(bytes))
    };
    for segment in &segments {
        put(segment.p_vaddr, file.segment_data(segment).ok()?)?;
    }
    for section in relocations {
        for it in file
            .section_data_as_relas(&section)
            .ok()?
            .filter(|it| it.r_type == abi::R_X86_64_RELATIVE)
        {
            put(it.r_offset, &it.r_addend.to_le_bytes());
        }
    }
    let ranges = segments.iter().map(|it| {
        let start = (it.p_vaddr - base) as usize;
        start..start + it.p_filesz as usize
    });
    Some(Image {
        base,
        bytes: image,
        segments: ranges.collect(),
    })
}

impl StackCheck {
    fn decode(code: &[u8], start: u64) -> Option<StackCheck> {
        // A larger frame first computes its end in R12.
        let at = match code {
            [0x4c, 0x8d, 0x64, 0x24, ..] => 5,
            [0x4c, 0x8d, 0xa4, 0x24, ..] => 8,
            [0x49, 0x89, 0xe4, 0x49, 0x81, 0xec, _, _, _, _, 0x72, ..] => 12,
            [
                0x49,
                0x89,
                0xe4,
                0x49,
                0x81,
                0xec,
                _,
                _,
                _,
                _,
                0x0f,
                0x82,
                ..,
            ] => 16,
            _ => 0,
        };
        // cmp rsp or r12, [r14 + 16]; jbe
        let (&comparison, branch) = code.get(at..)?.split_first_chunk()?;
        let (length, distance) = match (comparison, branch) {
            ([0x49 | 0x4d, 0x3b, 0x66, 0x10], &[0x76, short, ..]) => {
                (6, i32::from(short.cast_signed()))
            }
            ([0x49 | 0x4d, 0x3b, 0x66, 0x10], &[0x0f, 0x86, a, b, c, d, ..]) => {
                (10, i32::from_le_bytes([a, b, c, d]))
            }
            _ => return None,
        };
        let address = start + at as u64;
        let body = address + length;
        Some(StackCheck {
            address,
            comparison,
            body,
            slow_path: body.wrapping_add_signed(distance.into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_select_one_function_that_can_yield() {
        let check = StackCheck::decode(
            &[
                0x4c, 0x8d, 0x64, 0x24, 0xf8, 0x4d, 0x3b, 0x66, 0x10, 0x76, 0x20,
            ],
            100,
        );
        assert_eq!(
            check.map(|it| (it.address, it.body, it.slow_path)),
            Some((105, 111, 143))
        );
        let functions = [
            ("go.a.io/log.(*Log).append", check),
            ("main.append", check),
            ("net/http.Get", check),
            ("main.leaf", None),
        ];
        let program = GoProgram {
            entry: 0,
            base: 0,
            functions: functions
                .map(|(name, check)| (name.to_owned(), check))
                .into(),
            wrappers: BTreeMap::new(),
            all_names: "main.small\0".to_owned(),
        };
        assert_eq!(program.own_functions().count(), 2);
        assert_eq!(program.find("(*Log).append").unwrap(), [check.unwrap()]);
        for (name, error) in [
            ("append", "ambiguous"),
            ("ppend", "closest are: go.a.io"),
            ("small", "inlined"),
            ("leaf", "no stack check"),
        ] {
            assert!(
                program.find(name).unwrap_err().to_string().contains(error),
                "{name}"
            );
        }
        assert!(matches!(
            GoProgram::read(Path::new("/bin/sh")),
            Err(GoError::NotGo)
        ));
    }

    #[test]
    fn a_generic_function_is_found_by_each_of_its_names_and_counted_once() {
        let check = [0x49, 0x3b, 0x66, 0x10, 0x76, 0x20];
        let wrapper = [&check[..], &[0xe8, 89, 0, 0, 0]].concat();
        let functions = [
            ("main.Key", 0, &wrapper[..]),
            ("go.shape.string", 100, &check),
            ("go.shape.int", 200, &check),
        ]
        .map(|(argument, start, code)| Function {
            name: format!("main.(*Log[{argument}]).Append"),
            start,
            code,
        });
        let program = GoProgram {
            entry: 0,
            base: 0,
            wrappers: wrappers(&functions),
            functions: functions.map(Function::into_place).into(),
            all_names: String::new(),
        };
        for (argument, expected) in [
            ("...", &[100, 200][..]),
            ("main.Key", &[100]),
            ("int", &[200]),
            ("go.shape.int", &[200]),
        ] {
            let places = program.find(&format!("(*Log[{argument}]).Append")).unwrap();
            assert_eq!(Vec::from_iter(places.iter().map(|it| it.address)), expected);
        }
    }

    #[test]
    fn a_file_full_of_table_headers_is_refused_in_linear_time() {
        let bytes = [&[0xf1], HEADER, &[0; 32]].concat().repeat(100_000);
        let image = Image {
            base: 1 << 30,
            segments: std::iter::once(0..bytes.len()).collect(),
            bytes,
        };
        assert!(image.find_table().is_none());
    }
}
