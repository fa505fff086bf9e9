//! A parsed script.

use std::rc::Rc;

pub enum Part {
    Plain(String),
    /// Text in single quotes, or after a backslash.
    Quoted(String),
    DoubleQuoted(Vec<Part>),
    /// `${NAME}`, where `operation` is whatever follows the name, such as `:-default`.
    Variable {
        name: String,
        operation: Vec<Part>,
    },
    Substitution(Vec<AndOr>),
    Arithmetic(Vec<Part>),
}

pub struct Word {
    pub parts: Vec<Part>,
    pub line: usize,
    pub last_line: usize,
}

impl Word {
    pub fn variable(name: &str, line: usize) -> Word {
        let variable = Part::Variable {
            name: name.to_owned(),
            operation: Vec::new(),
        };
        Word {
            parts: vec![Part::DoubleQuoted(vec![variable])],
            line,
            last_line: line,
        }
    }

    /// The text of a word without quotes and expansions.
    pub fn plain(&self) -> Option<&str> {
        match &self.parts[..] {
            [Part::Plain(text)] => Some(text),
            _ => None,
        }
    }

    /// Whether assignments may follow the word.
    pub fn is_declaration(&self) -> bool {
        matches!(
            self.plain(),
            Some("export" | "readonly" | "declare" | "typeset" | "local")
        )
    }
}

pub struct Assignment {
    pub name: String,
    pub appends: bool,
    pub is_array: bool,
    /// One word, unless it is an array.
    pub values: Vec<Word>,
    pub line: usize,
    pub last_line: usize,
}

pub enum Redirection {
    Input(Word),
    /// A here-document, with a word for each line.
    Text(Vec<Word>),
    Output {
        path: Word,
        appends: bool,
    },
    /// The input comes from another process.
    FromProcess,
    /// The output goes to another descriptor or process.
    Elsewhere,
}

pub enum Command {
    Simple {
        assignments: Vec<Assignment>,
        words: Vec<Word>,
    },
    If {
        condition: Vec<AndOr>,
        then: Vec<AndOr>,
        otherwise: Vec<AndOr>,
    },
    For {
        name: String,
        words: Vec<Word>,
        body: Vec<AndOr>,
    },
    /// `for ((START; CONDITION; STEP))`.
    Count {
        header: Vec<Part>,
        body: Vec<AndOr>,
    },
    While {
        runs_on_success: bool,
        condition: Vec<AndOr>,
        body: Vec<AndOr>,
    },
    Case {
        subject: Word,
        arms: Vec<(Vec<Word>, Vec<AndOr>)>,
    },
    Group(Vec<AndOr>),
    /// `( ... )`, or a command in the background.
    Subshell(Vec<AndOr>),
    /// `[[ ... ]]`.
    Test(Vec<Word>),
    Arithmetic(Vec<Part>),
    Function {
        name: String,
        body: Rc<Stage>,
    },
}

pub struct Stage {
    pub command: Command,
    pub redirections: Vec<Redirection>,
}

pub struct Pipeline {
    /// Whether it follows `&&` or nothing, and not `||`.
    pub needs_success: bool,
    pub is_negated: bool,
    pub stages: Vec<Stage>,
}

pub struct AndOr {
    pub pipelines: Vec<Pipeline>,
}

impl AndOr {
    pub fn of(command: Command) -> AndOr {
        let stage = Stage {
            command,
            redirections: Vec::new(),
        };
        let pipeline = Pipeline {
            needs_success: true,
            is_negated: false,
            stages: vec![stage],
        };
        AndOr {
            pipelines: vec![pipeline],
        }
    }
}
