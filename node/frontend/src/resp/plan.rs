//! What a request asks of the coordinator, and how the reply becomes its answer.

pub(super) mod answer;
pub(super) mod explanation;
pub(super) mod outcome;
pub(super) mod relocate;
pub(super) mod slices;

use super::wire::writer::Protocol;
use crate::{Command, Reply};
use answer::Answer;
use shoal_node_coordinator::{CoordinatorError, Job, RequestOptions};
use shoal_proto::types::{Key, Program, UnixMillis};
use std::{fmt, sync::Arc};

/// What a request asks of the coordinator: one or many commands of the same kind.
#[derive(Debug, Clone)]
#[cfg_attr(test, derive(PartialEq))]
pub(super) struct Plan {
    pub(super) commands: Commands,
    /// The client keeps copies of what is read.
    pub(super) tracked: bool,
    pub(super) terms: Terms,
}

/// One command without an allocation, or several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Commands {
    One(Command),
    /// No key is written twice.
    Many(Vec<Command>),
}

/// How commands are run, and their client answered.
#[derive(Debug, Clone)]
#[cfg_attr(test, derive(PartialEq))]
pub(super) struct Terms {
    pub(super) options: RequestOptions,
    pub(super) translate: TranslateReply,
    pub(super) protocol: Protocol,
    /// The client wants to know what the answer was worth.
    pub(super) with_outcome: bool,
    /// The client does not want to be answered.
    pub(super) mute: bool,
    /// The operation may join its neighbours on the same key.
    pub(super) is_batchable: bool,
    /// It is an operation in a single-slot database: it overlaps nothing, and may join any neighbours.
    pub(super) is_ordered: bool,
    /// It needs only the leader of its keys, and tells no other client of earlier commands. So it need not wait for those on other keys.
    pub(super) may_overtake: bool,
    /// The program may compute for milliseconds.
    pub(super) is_slow: bool,
    /// Other nodes have been asked to track its keys. What they report has to follow its answer.
    pub(super) is_tracked_by_owners: bool,
    /// What an ordinary database would do. It stands in for such an operation whose values or answer turn out too large.
    pub(super) plain: Option<Box<Plan>>,
    /// The command's name.
    pub(super) name: &'static str,
}

/// Makes a command's answer of what the coordinator replies.
pub(super) type ToAnswer = fn(Reply, ReplyContext) -> Answer;

/// A [`ToAnswer`], or a closure that captures something of the request. Only the closure takes an allocation.
#[derive(Clone)]
pub(super) enum TranslateReply {
    /// [`Answer::of`] it.
    Standard,
    /// Whether a read has found a value, which need not travel.
    Exists,
    Plain(ToAnswer),
    Capturing(Arc<dyn Fn(Reply, ReplyContext) -> Answer + Send + Sync>),
}

/// What an answer depends on besides the reply.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplyContext {
    pub(super) now: UnixMillis,
    pub(super) protocol: Protocol,
}

impl Plan {
    /// Has `command` run, and answers as most commands do.
    #[inline]
    pub(super) fn standard(command: Command) -> Self {
        Self::of(Commands::One(command), TranslateReply::Standard)
    }

    /// Answers whether `key` has a value.
    pub(super) fn exists(key: Key) -> Self {
        Self::of(Commands::One(Command::Get(key)), TranslateReply::Exists)
    }

    /// Has `command` run, and answers what `answer` makes of the reply.
    pub(super) fn one(command: Command, answer: ToAnswer) -> Self {
        Self::of(Commands::One(command), TranslateReply::Plain(answer))
    }

    /// The same, where `answer` captures something of the request.
    pub(super) fn capturing(
        command: Command,
        answer: impl Fn(Reply, ReplyContext) -> Answer + Send + Sync + 'static,
    ) -> Self {
        Self::of(Commands::One(command), TranslateReply::Capturing(Arc::new(answer)))
    }

    /// Has all `commands` run. Their answers become one, as [`Gathering`](answer::Gathering) says.
    pub(super) fn many(commands: Vec<Command>, answer: ToAnswer) -> Self {
        Self::of(Commands::Many(commands), TranslateReply::Plain(answer))
    }

    #[inline]
    fn of(commands: Commands, translate: TranslateReply) -> Self {
        let (options, protocol) = (RequestOptions::default(), Protocol::default());
        let terms = Terms {
            options,
            translate,
            protocol,
            with_outcome: false,
            mute: false,
            is_batchable: false,
            is_ordered: false,
            may_overtake: false,
            is_slow: false,
            is_tracked_by_owners: false,
            plain: None,
            name: "",
        };
        Self { commands, tracked: false, terms }
    }

    /// Whether it answers with the names of keys that it looks for.
    pub(super) fn lists_keys(&self) -> bool {
        matches!(self.commands(), [Command::Scan(_) | Command::Keys(_) | Command::ListIn(..)])
    }

    /// This plan as that of the command called `name`, run with these options.
    pub(super) fn named(mut self, name: &'static str, options: RequestOptions) -> Self {
        (self.terms.name, self.terms.options) = (name, options);
        self
    }

    /// Its program, if it is an atomic operation.
    pub(super) fn program(&self) -> Option<&Arc<Program>> {
        match &self.commands {
            Commands::One(Command::Perform(program, _)) => Some(program),
            Commands::One(Command::ListIn(_, inner)) if let Command::Perform(program, _) = &**inner => {
                Some(program)
            }
            _ => None,
        }
    }

    /// Its program, if it is an atomic operation or a query.
    pub(super) fn any_program(&self) -> Option<&Arc<Program>> {
        if let Commands::One(Command::Query(program)) = &self.commands {
            Some(program)
        } else {
            self.program()
        }
    }

    /// The commands in the order of their keys.
    pub(super) fn commands(&self) -> &[Command] {
        match &self.commands {
            Commands::One(command) => std::slice::from_ref(command),
            Commands::Many(commands) => commands,
        }
    }
}

impl Commands {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Many(commands) => commands.len(),
        }
    }
}

impl Terms {
    /// Whether the reply can be encoded straight from a batch.
    #[inline]
    pub(super) fn suit_batch(&self) -> bool {
        matches!(self.translate, TranslateReply::Standard | TranslateReply::Exists)
            && !self.mute
            && !self.with_outcome
    }

    /// `job` without its value, if the answer only tells whether there is one.
    #[inline]
    pub(super) fn narrow(&self, job: Job) -> Job {
        if matches!(self.translate, TranslateReply::Exists) { Job::Exists } else { job }
    }

    /// A plan that runs `commands` again on these terms.
    pub(super) fn again(self, commands: Commands) -> Box<Plan> {
        Box::new(Plan { commands, tracked: false, terms: self })
    }

    /// The answer to one command.
    #[inline]
    pub(super) fn answer(&self, result: Result<Reply, CoordinatorError>, now: UnixMillis) -> Answer {
        if self.mute {
            return Answer::Nothing;
        }
        let reply = match result {
            Ok(reply) => reply,
            Err(error) => return Answer::Error(error),
        };
        let outcome = if self.with_outcome { reply.outcome().copied() } else { None };
        let answer = self.translate.answer(reply, ReplyContext { now, protocol: self.protocol });
        match outcome {
            Some(outcome) => answer.with_outcomes(vec![outcome]),
            None => answer,
        }
    }
}

impl TranslateReply {
    pub(super) fn answer(&self, reply: Reply, context: ReplyContext) -> Answer {
        match self {
            Self::Standard => Answer::of(reply),
            Self::Exists => Answer::existed(reply, context),
            Self::Plain(answer) => answer(reply, context),
            Self::Capturing(answer) => answer(reply, context),
        }
    }
}

impl fmt::Debug for TranslateReply {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TranslateReply")
    }
}
