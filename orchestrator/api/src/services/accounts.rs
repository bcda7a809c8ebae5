//! The rules that API tokens, issuers and webhooks have in common: whose they are, who sees them,
//! and how many there may be.

use espalier_orchestrator_core::ChannelId;
use espalier_orchestrator_node::access::Caller;
use espalier_orchestrator_node::credentials::{Account as _, Accounts, Customer, Grant, Granted};
use espalier_orchestrator_node::status::invalid;
use espalier_proto::convert::Faults;
use tonic::Status;

use super::resource::short;
use crate::services::account_error::AccountError;

/// Checks a name. It has the same form as a channel's id.
pub(super) fn check_name(field: &str, name: &str) -> Result<String, Status> {
    let mut faults = Faults::default();
    let name: Option<ChannelId> = faults.parse(field, name);
    Ok(faults.result(name).map_err(invalid)?.to_string())
}

/// Returns the customer that a request names, or the caller's if it names none.
pub(super) fn customer<'a>(
    accounts: &'a Accounts,
    caller: &Caller,
    named: &str,
) -> Result<Option<&'a Customer>, AccountError> {
    let own = caller.grant.customer.as_deref();
    let Some(name) = Some(named).filter(|name| !name.is_empty()).or(own) else {
        return Ok(None);
    };
    let found = accounts
        .customer(name)
        .filter(|customer| own == Some(name) || customer.grant().is_visible_to(&caller.grant));
    let absent = || AccountError::NotFound(Customer::KIND, short(name));
    found.map(Some).ok_or_else(absent)
}

/// Returns the caller's rights, as far as the customer that a request names can have them.
pub(super) fn inherited(
    accounts: &Accounts,
    caller: &Caller,
    named: &str,
) -> Result<Grant, AccountError> {
    let mut grant = caller.grant.clone();
    if let Some(customer) = customer(accounts, caller, named)?.filter(|_| grant.customer.is_none())
    {
        grant = customer.grant();
        grant.can.retain(|scope| caller.grant.can.contains(scope));
    }
    Ok(grant)
}

/// Returns the records that the caller may see, by customer and name.
pub(super) fn visible<'a, T: Granted>(
    all: impl IntoIterator<Item = &'a T>,
    caller: &Caller,
) -> Vec<&'a T> {
    let all = all.into_iter();
    let mut seen: Vec<&T> =
        all.filter(|account| account.grant().is_visible_to(&caller.grant)).collect();
    seen.sort_by_key(|account| (account.owner(), account.name()));
    seen
}

/// Checks that the caller may add a record to the others. A customer can have `limit` of them.
pub(super) fn check_new<'a, T: Granted + 'a>(
    others: impl IntoIterator<Item = &'a T>,
    new: &T,
    caller: &Caller,
    limit: usize,
) -> Result<(), AccountError> {
    if !new.grant().is_within(&caller.grant) {
        return Err(AccountError::ExceedsCaller(T::KIND));
    }
    let of_owner: Vec<&T> =
        others.into_iter().filter(|account| account.owner() == new.owner()).collect();
    match of_owner.iter().find(|account| account.name() == new.name()) {
        Some(known) if known.grant().is_visible_to(&caller.grant) => {
            Err(AccountError::Exists(T::KIND, new.name().to_owned()))
        }
        Some(_) => Err(AccountError::ForeignName(new.name().to_owned())),
        None if new.owner().is_some() && of_owner.len() >= limit => {
            Err(AccountError::TooMany(T::KIND, limit))
        }
        None => Ok(()),
    }
}

/// Finds a record that the caller may delete.
pub(super) fn find<'a, T: Granted>(
    all: impl IntoIterator<Item = &'a T>,
    (owner, name): (Option<&Customer>, &str),
    caller: &Caller,
) -> Result<&'a T, AccountError> {
    let owner = owner.map(|customer| customer.name.as_str());
    let found = all
        .into_iter()
        .find(|account| account.owner() == owner && account.name() == name)
        .ok_or_else(|| AccountError::NotFound(T::KIND, short(name)))?;
    match found.grant().is_within(&caller.grant) {
        true => Ok(found),
        false => Err(AccountError::ExceedsCaller(T::KIND)),
    }
}
