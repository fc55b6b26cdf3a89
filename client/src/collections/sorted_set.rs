use super::{
    Answer, Collection, Content, Edit, Query, Result, copy, count, elements, listed, mismatch, wire,
};
use bytes::Bytes;

/// A [`Collection`] of distinct members in the order of their scores.
#[derive(Debug, Clone, Copy)]
pub enum SortedSet {}

/// Which member has rank 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// That with the lowest score.
    #[default]
    Ascending,
    /// That with the highest.
    Descending,
}

/// A part of a sorted set; by default all of it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ScoreRange {
    /// The lowest score, included.
    pub min: Option<f64>,
    /// The highest score, included.
    pub max: Option<f64>,
    /// The order of the answer.
    pub order: Order,
    /// Skips so many members. Without `min` and `max` it is a rank.
    pub offset: u32,
    /// The most members.
    pub limit: Option<u32>,
}

impl Collection<SortedSet> {
    /// Reads the score of a member.
    pub async fn score(&self, member: impl AsRef<[u8]>) -> Result<Option<f64>> {
        Ok(self.ranked(copy(member), Order::Ascending).await?.map(|it| it.score))
    }

    /// Reads the rank of a member.
    pub async fn rank(&self, member: impl AsRef<[u8]>, order: Order) -> Result<Option<u64>> {
        Ok(self.ranked(copy(member), order).await?.map(|it| it.rank))
    }

    /// Reads members with their scores.
    pub async fn range(&self, range: ScoreRange) -> Result<Vec<(Bytes, f64)>> {
        let ScoreRange { min, max, order, offset, limit } = range;
        let range = wire::ScoreRange { min, max, descending: order == Order::Descending, offset, limit };
        match Content::of(self.read(Query::SortedSetRange(range)).await?)? {
            Some(Content::SortedSet(members)) => Ok(members),
            _ => Err(mismatch()),
        }
    }

    /// Adds members or changes their scores, and counts the new ones.
    pub async fn add(&self, members: impl IntoIterator<Item = (impl AsRef<[u8]>, f64)>) -> Result<u64> {
        let members: Vec<_> =
            members.into_iter().map(|(name, score)| wire::Member { name: copy(name), score }).collect();
        let members = listed(members, |it| it.name.len())?;
        count(self.edit(Edit::SortedSetAdd(wire::Members { members })).await?)
    }

    /// Removes members, and counts those that existed.
    pub async fn remove(&self, members: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<u64> {
        count(self.edit(Edit::SortedSetRemove(elements(members)?)).await?)
    }

    /// Adds to the score of a member, and returns the sum. A missing member counts from 0.
    pub async fn increment(&self, member: impl AsRef<[u8]>, amount: f64) -> Result<f64> {
        match self.edit(Edit::SortedSetIncrement(wire::Member { name: copy(member), score: amount })).await? {
            Some(Answer::Score(score)) => Ok(score),
            _ => Err(mismatch()),
        }
    }

    async fn ranked(&self, name: Bytes, order: Order) -> Result<Option<wire::Ranked>> {
        match self
            .read(Query::SortedSetRank(wire::Rank { name, descending: order == Order::Descending }))
            .await?
        {
            None => Ok(None),
            Some(Answer::Ranked(ranked)) => Ok(Some(ranked)),
            Some(_) => Err(mismatch()),
        }
    }
}
