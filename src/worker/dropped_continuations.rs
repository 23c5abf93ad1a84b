//! The message that tells an object that the dead letter of its continuation was dropped.

use fogfun_core::function::owner::Owner;
use fogfun_core::state::key::{CONNECTOR_TYPE, Key, address_of};
use fogfun_core::state::value::{DeadLetter, Envelope};
use fogfun_core::value::Address;

use super::io::AddressedEnvelope;

/// Returns the message for the object of a dead letter that is dropped, if that object counts the letter.
pub(super) fn release_for_letter(key: &[u8], dead: &DeadLetter) -> Option<AddressedEnvelope> {
    let owner = Owner::read(&dead.letter.value).filter(|owner| !owner.is_dropped)?;
    Some(release_for(address_of_letter(key)?, owner))
}

pub(super) fn release_for(target: Address, owner: Owner) -> AddressedEnvelope {
    let envelope = Envelope::new(Some(target.clone()), owner.into_release(), None);
    AddressedEnvelope { target, envelope }
}

/// Returns `None` for the dead letter of an ingress or egress.
pub(super) fn address_of_letter(key: &[u8]) -> Option<Address> {
    let Key::DeadLetter { id, function_type, .. } = Key::decode(key)? else { return None };
    address_of(function_type, id).filter(|address| *address.function_type() != CONNECTOR_TYPE)
}
