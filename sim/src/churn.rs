//! The preset `churn`: the members of a small cluster are in trouble, while Redis clients call at QUORUM through every node.
