//! Tests of trees for some of the parts.
