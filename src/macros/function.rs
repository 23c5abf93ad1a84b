//! Expands `#[function]`.

use proc_macro2::TokenStream;
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::{Error, ImplItem, ImplItemConst, ItemImpl, Result};

use crate::attributes::{TextAndKeys, YamlKeyArguments, entities, last_name, local, place, take};
use crate::method::Method;
use crate::reducers::describe_reducers;

/// What the items of an `impl` add to the generated code.
#[derive(Default)]
struct GeneratedMembers {
    declarations: Vec<TokenStream>,
    arms: Vec<TokenStream>,
    stand_ins: Vec<TokenStream>,
    errors: Vec<Error>,
}

/// Generates the code for a `#[function]` block. An invalid item is left out, so that the compiler reports
/// only its error and no follow-up errors.
pub(crate) fn expand(TextAndKeys { text: name, keys }: TextAndKeys, mut item: ItemImpl) -> TokenStream {
    let GeneratedMembers { declarations, arms, stand_ins, errors } = GeneratedMembers::new(&mut item);
    let errors = errors.into_iter().map(Error::into_compile_error);
    let own = &item.self_ty;
    let title = last_name(own);
    let handle = format_ident!("{title}Ref");
    let place = place(&name);
    let function_type = quote_spanned!(name.span()=> ::fogfun::TypeName::from_static(#name));
    let [class, index, cx, arguments] = ["class", "index", "cx", "arguments"].map(local);
    quote! {
        #item
        #(#errors)*

        const _: () = {
            use ::fogfun::objects::generated;

            // Validates the function's name at compile time. An associated constant would be checked only
            // when used.
            const _: ::fogfun::TypeName = #function_type;

            generated::inventory::submit!(generated::Compiled {
                name: #name,
                title: #title,
                place: #place,
                module_path: ::core::module_path!(),
            });

            pub struct #handle(generated::CallTarget);

            #[allow(dead_code, private_interfaces, private_bounds, clippy::all)]
            impl #handle {
                #(#stand_ins)*
            }

            #[allow(unused_variables, clippy::all)]
            impl ::fogfun::objects::Object for #own {
                const NAME: ::fogfun::TypeName = #function_type;
                type Ref = #handle;

                fn of(id: impl ::core::convert::AsRef<str>) -> #handle {
                    #handle(generated::CallTarget::new(<Self as ::fogfun::objects::Object>::NAME, id.as_ref()))
                }

                fn class() -> generated::Class {
                    let name = <Self as ::fogfun::objects::Object>::NAME;
                    #[allow(unused_mut)]
                    let mut #class = generated::Class::new(name, #title, #place, #keys);
                    #(#declarations)*
                    #class
                }

                fn call(
                    &mut self,
                    #index: usize,
                    #cx: &mut ::fogfun::objects::Cx<'_, '_, Self>,
                    #arguments: &mut generated::Arguments<'_>,
                ) -> generated::Called {
                    match #index {
                        #(#arms)*
                        _ => ::core::unreachable!("the object has no such method"),
                    }
                }
            }
        };
    }
}

impl GeneratedMembers {
    fn new(item: &mut ItemImpl) -> Self {
        let mut members = Self::default();
        if item.trait_.is_some() || !item.generics.params.is_empty() {
            let text = "`#[function]` needs a plain `impl`, without a trait or generics";
            members.errors.push(Error::new_spanned(&item.self_ty, text));
        }
        let code = item.to_token_stream();
        for member in &mut item.items {
            let added = match member {
                ImplItem::Const(constant) => members.add_constant(constant, &code),
                ImplItem::Fn(function) => {
                    Method::read(function, &item.self_ty).map(|method| members.add_method(method))
                }
                _ => Ok(()),
            };
            members.errors.extend(added.err());
        }
        members
    }

    /// `code` is the whole `impl`.
    fn add_constant(&mut self, constant: &mut ImplItemConst, code: &TokenStream) -> Result<()> {
        let class = local("class");
        let ident = &constant.ident;
        let name = ident.unraw().to_string();
        let place = place(ident);
        let entities = entities(&mut constant.attrs)?;
        let keys = take(&mut constant.attrs, "egress")
            .first()
            .map(YamlKeyArguments::from_attribute)
            .transpose()?
            .unwrap_or_default();
        let declaration = match last_name(&constant.ty).as_str() {
            "Output" | "Service" => quote!(#class.add_egress(Self::#ident, #name, #place, #keys, #entities);),
            "Task" => quote_spanned!(ident.span()=> #class.add_task(Self::#ident);),
            "Windows" => {
                let reducers = describe_reducers(code.clone(), ident);
                quote!(#class.add_windows(&Self::#ident, #name, #place, #reducers);)
            }
            "PersistedTable" | "PersistedAppendingBuffer" => {
                quote!(#class.add_table(Self::#ident.stored_name(), #name, #place);)
            }
            _ => return Ok(()),
        };
        // The compiler evaluates a member's `#[cfg]` only after this macro has run.
        let conditions = constant.attrs.iter().filter(|attribute| attribute.path().is_ident("cfg"));
        self.declarations.push(quote!(#(#conditions)* #declaration));
        Ok(())
    }

    fn add_method(&mut self, method: Option<Method<'_>>) {
        let Some(method) = method else { return };
        let index = self.arms.len();
        let call = method.call();
        self.arms.push(quote!(#index => { #call }));
        self.declarations.push(method.declaration());
        self.stand_ins.push(method.stand_in());
    }
}
