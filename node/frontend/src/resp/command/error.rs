use crate::{
    Denial,
    resp::{
        transaction::TooMuchQueued,
        wire::{
            parser::{ProtocolError, TooLarge},
            request::Request,
        },
    },
};
use shoal_commands::{CROSS_SLOT, ProgramError};
use shoal_node_base::{quota::Exceeded, runtime_config::SetError};
use shoal_proto::types::{KeyTooLong, UnknownConsistency, ValueTooLong};

/// Why a command was not even tried. Texts that Redis has are Redis's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(in crate::resp) enum CommandError {
    #[error("unknown command '{name}', with args beginning with: {arguments}")]
    Unknown { name: String, arguments: String },
    #[error("unknown subcommand '{subcommand}'. Try {command} HELP.")]
    UnknownSubcommand { command: &'static str, subcommand: String },
    #[error("wrong number of arguments for '{}' command", .0.to_ascii_lowercase())]
    Arity(&'static str),
    #[error(
        "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        .0.to_ascii_lowercase()
    )]
    Subscribed(&'static str),
    #[error("syntax error")]
    Syntax,
    #[error("value is not an integer or out of range")]
    NotAnInteger,
    #[error("Unrecognized option '{0}'")]
    Unrecognized(String),
    #[error("Unknown client type '{0}'")]
    ClientType(String),
    #[error("{CROSS_SLOT}")]
    CrossSlot,
    #[error("MOVED {slot} {address}")]
    Moved { slot: u16, address: String },
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error("'{name}' {reason}")]
    Refused { name: &'static str, reason: &'static str },
    #[error("'{0}' takes no consistency level")]
    NoLevel(&'static str),
    #[error("{0}")]
    NotOffered(&'static str),
    #[error(
        "AUTH <password> called without any password configured for the default user. \
         Are you sure your configuration is correct?"
    )]
    NoPassword,
    #[error("Authentication required.")]
    Unproven,
    #[error(
        "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> \
         option can be used to authenticate the client and select the RESP protocol version at the same time"
    )]
    HelloUnproven,
    #[error("Authentication required, and the time for it is up.")]
    Late,
    #[error("invalid username-password pair or user is disabled.")]
    WrongPassword,
    #[error("User {user} has no permissions to run the '{}' command", command.to_ascii_lowercase())]
    Forbidden { user: String, command: &'static str },
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error("{0}")]
    Acl(String),
    #[error("No matching script. Please use EVAL.")]
    NoScript,
    #[error("no node takes clients yet")]
    NoMaster,
    #[error("No scripts in execution right now.")]
    NotBusy,
    #[error("unsupported protocol version")]
    Protocol,
    #[error("DB index is out of range")]
    Database,
    #[error("{0} cannot contain spaces, newlines or special characters.")]
    Name(&'static str),
    #[error("{0} cannot be longer than {most} bytes.", most = shoal_node_base::limits::CLIENT_NAME_BYTES)]
    LongName(&'static str),
    #[error("Transaction discarded because of previous errors.")]
    Aborted,
    #[error("Transaction discarded because of: {0}")]
    Discarded(&'static str),
    #[error(transparent)]
    Queue(#[from] TooMuchQueued),
    #[error(transparent)]
    Key(#[from] KeyTooLong),
    #[error(transparent)]
    Value(#[from] ValueTooLong),
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    #[error("this is no HTTP server")]
    Http,
    #[error("Protocol error: {0}")]
    Stream(#[from] ProtocolError),
    #[error(transparent)]
    Setting(#[from] SetError),
    #[error(transparent)]
    Level(#[from] UnknownConsistency),
}

impl CommandError {
    /// No command has the name of `request`.
    pub(in crate::resp) fn unknown(request: &Request) -> Self {
        // A browser tricked into posting here must not have the body of its request run as commands.
        if [&b"POST"[..], b"Host:"].iter().any(|word| request.argument(0).eq_ignore_ascii_case(word)) {
            return Self::Http;
        }
        const SHOWN: usize = 128;
        let mut arguments = String::new();
        for argument in request.arguments().skip(1) {
            if arguments.len() >= SHOWN {
                break;
            }
            let left = SHOWN - arguments.len();
            arguments.push_str(&format!("'{}' ", shown(argument, left)));
        }
        Self::Unknown { name: shown(request.argument(0), SHOWN), arguments }
    }

    /// `command` has no such subcommand.
    pub(in crate::resp) fn subcommand(command: &'static str, request: &Request) -> Self {
        Self::UnknownSubcommand { command, subcommand: shown(request.argument(1), 128) }
    }

    /// The subcommand of `request` has no form with so many arguments.
    pub(in crate::resp) fn arity(request: &Request) -> Self {
        Self::Arity(request.command().map_or("", |row| row.name))
    }

    /// A field that is not known.
    pub(super) fn unrecognized(text: &[u8]) -> Self {
        Self::Unrecognized(shown(text, 128))
    }

    /// A type of clients that is not known.
    pub(super) fn client_type(text: &[u8]) -> Self {
        Self::ClientType(shown(text, 128))
    }

    /// Whether nothing can be understood after it.
    pub(in crate::resp) fn ends_connection(&self) -> bool {
        matches!(self, Self::Stream(_) | Self::Http | Self::Late)
    }

    /// The text of a RESP error: a code, a blank, the text.
    pub(in crate::resp) fn text(&self) -> String {
        match self {
            Self::Program(error) => error.to_string(),
            Self::CrossSlot | Self::Moved { .. } => self.to_string(),
            Self::NoScript => format!("NOSCRIPT {self}"),
            Self::NoMaster => format!("LOADING {self}"),
            Self::NotBusy => format!("NOTBUSY {self}"),
            Self::Protocol => format!("NOPROTO {self}"),
            Self::Unproven | Self::HelloUnproven | Self::Late => format!("NOAUTH {self}"),
            Self::WrongPassword => format!("WRONGPASS {self}"),
            Self::Denied(Denial::Quota(Exceeded::Memory { .. })) => format!("OOM {self}"),
            Self::Denied(Denial::Quota(Exceeded::Requests { .. })) => format!("TRYAGAIN {self}"),
            Self::Forbidden { .. } | Self::Denied(_) => format!("NOPERM {self}"),
            Self::Aborted | Self::Discarded(_) => format!("EXECABORT {self}"),
            _ => format!("ERR {self}"),
        }
    }
}

/// At most `len` bytes as text.
fn shown(bytes: &[u8], len: usize) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(len)]).into_owned()
}
